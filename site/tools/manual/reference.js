// Makes the Markdown of the reference pages from the programs' own descriptions: their help, and the API's OpenAPI document.

import { fenced } from "./markdown.js";

/** The sources of the reference pages, by their paths. @type {Record<string, { address: string, render: (text: string) => string }>} */
export const REFERENCES = {
  "crates/gossiper/help.txt": { address: "reference/gossiper.html", render: commandsText },
  "crates/gossiperd/help.txt": { address: "reference/gossiperd.html", render: commandsText },
  "crates/gossiperd-server/src/api/openapi.json": { address: "reference/http.html", render: routesText },
};

/** @param {string} transcript The help of a program and of each of its commands, each after a line such as `$ gossiperd set --help`. */
function commandsText(transcript) {
  return transcript.split(/^(?=\$ .* --help$)/m).map((part, number) => {
    const [prompt, ...help] = part.trimEnd().split("\n");
    const command = prompt.slice("$ ".length, -" --help".length);
    return `${number ? "##" : "# Commands and flags of"} \`${command}\`\n\n${fenced("text", help.join("\n"))}`;
  }).join("\n");
}

/** @typedef {Record<string, any>} Part An object of the OpenAPI document. */

/** @param {Part} schema @returns {string} */
function typeOf(schema) {
  const name = schema.$ref?.split("/").at(-1);
  if (name) return `[${name}](#${name.toLowerCase()})`;
  if (schema.oneOf) return schema.oneOf.map(typeOf).join(" or ");
  if (schema.enum) return `one of \`${schema.enum.join("`, `")}\``;
  if (schema.format === "binary") return "bytes";
  const element = schema.items ?? schema.additionalProperties;
  const contents = schema.prefixItems?.map(typeOf).join(" and then ") ?? (element && typeOf(element));
  return [schema.type].flat().map((type) => (contents && type !== "null" ? `${type === "object" ? "map" : type} of ${contents}` : type)).join(", or ");
}

/** The words for what a schema says besides its type. @type {Record<string, (value: any) => string>} */
const KEYWORDS = {
  minimum: (value) => `at least ${value}`,
  maximum: (value) => `at most ${value}`,
  minLength: (value) => `length at least ${value}`,
  maxLength: (value) => `length at most ${value}`,
  default: (value) => `${value} by default`,
  examples: (values) => `such as \`${values.join("`, `")}\``,
};

/**
 * The lines of a list's item, with a nested list for the fields of an object that has no name.
 * @param {string} label @param {Part | undefined} schema @param {string[]} notes @returns {string[]}
 */
function item(label, schema, description = schema?.description, notes = []) {
  const keywords = Object.entries(schema ?? {}).flatMap(([keyword, value]) => KEYWORDS[keyword]?.(value) ?? []);
  const facts = [...(schema ? [typeOf(schema)] : []), ...notes, ...keywords];
  const line = `- ${label}${facts.length ? ` (${facts.join(", ")})` : ""}${description ? `: ${description}` : ""}`;
  return [line, ...indented(fields(schema?.items ?? schema ?? {}))];
}

/** @param {string[]} lines */
const indented = (lines) => lines.map((line) => `  ${line}`);

/** @param {Part} schema @returns {string[]} */
const fields = ({ properties = {}, required = [] }) =>
  Object.entries(properties).flatMap(([name, field]) => item(`\`${name}\``, field, field.description, required.includes(name) ? [] : ["optional"]));

/** @param {string} json */
function routesText(json) {
  const { info, paths, components } = JSON.parse(json);
  /** @param {Part} part @returns {Part} */
  function resolved({ $ref, ...own }) {
    const [kind, name] = $ref?.split("/").slice(-2) ?? [];
    return { ...components[kind]?.[name], ...own };
  }
  /** @param {Part} parameter */
  const parameterItem = ({ name, schema, description, required, in: place }) =>
    item(`\`${name}\``, schema, description, [`in the ${place}`, ...(required ? ["required"] : [])]);

  /** @param {string} label @param {Part} body A request's body, or a response. */
  function bodyItem(label, { content = {}, headers = {}, description, required }) {
    const { schema, "x-events": events } = Object.values(content)[0] ?? {};
    const notes = [...Object.keys(content).map((type) => `\`${type}\``), ...(required ? ["required"] : [])];
    const headerItems = Object.entries(headers).flatMap(([name, header]) => parameterItem({ name, in: "header", ...resolved(header) }));
    const eventItems = Object.entries(events ?? {}).flatMap(([name, data]) => item(`Event \`${name}\``, data));
    return [...item(label, events ? undefined : schema, description, notes), ...indented([...headerItems, ...eventItems])];
  }

  const routes = Object.entries(paths).flatMap(([path, methods]) => Object.entries(methods).flatMap(([method, route]) => {
    const request = [...(route.parameters ?? []).map(resolved).flatMap(parameterItem), ...(route.requestBody ? bodyItem("The body", route.requestBody) : [])];
    const responses = Object.entries(route.responses).filter(([status]) => status !== "default").flatMap(([status, it]) => bodyItem(status, resolved(it)));
    const about = [`${route.summary}.`, route.description ?? "", route.security?.length === 0 ? "This route needs no token." : ""];
    return [`### \`${method.toUpperCase()} ${path}\``, about.join(" "), request.join("\n"), "Responses:", responses.join("\n")];
  }));
  const types = Object.entries(components.schemas).flatMap(([name, schema]) => [`### ${name}`, schema.description ?? "", fields(schema).join("\n")]);
  const errors = `Every route can also answer with an [error](#error). ${components.responses.Error.description}`;
  const tokens = `If the node has tokens, send one as \`Authorization: Bearer TOKEN\`. ${components.securitySchemes.token.description}`;
  return ["# Routes of the HTTP API", info.description, tokens, errors, "## Routes", ...routes, "## Types", ...types].join("\n\n");
}
