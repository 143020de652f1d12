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
  if (schema.items) return `array of ${typeOf(schema.items)}`;
  return schema.format === "binary" ? "bytes" : [schema.type].flat().join(" or ");
}

/**
 * The lines of a list's item, with a nested list for the fields of an object that has no name.
 * @param {string} label @param {Part | undefined} schema @param {string[]} notes @returns {string[]}
 */
function item(label, schema, description = schema?.description, notes = []) {
  const facts = [...(schema ? [typeOf(schema)] : []), ...notes, ...(schema?.default === undefined ? [] : [`${schema.default} by default`])];
  const line = `- ${label}${facts.length ? ` (${facts.join(", ")})` : ""}${description ? `: ${description}` : ""}`;
  return [line, ...indented(fields(schema?.items ?? schema ?? {}))];
}

/** @param {string[]} lines */
const indented = (lines) => lines.map((line) => `  ${line}`);

/** @param {Part} schema @returns {string[]} */
const fields = ({ properties = {}, required = [] }) =>
  Object.entries(properties).flatMap(([name, field]) => item(`\`${name}\``, field, field.description, required.includes(name) ? [] : ["optional"]));

/** @param {string} label @param {Part} body A request's body, or a response. */
function bodyItem(label, { content = {}, headers = {}, description }) {
  const { schema, "x-events": events } = Object.values(content)[0] ?? {};
  const notes = [...(events ? ["event stream"] : []), ...Object.keys(headers).map((name) => `header \`${name}\``)];
  const eventItems = Object.entries(events ?? {}).flatMap(([name, data]) => item(`Event \`${name}\``, data));
  return [...item(label, events ? undefined : schema, description, notes), ...indented(eventItems)];
}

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

  const routes = Object.entries(paths).flatMap(([path, methods]) => Object.entries(methods).flatMap(([method, route]) => {
    const request = [...route.parameters.map(resolved).flatMap(parameterItem), ...(route.requestBody ? bodyItem("The body", route.requestBody) : [])];
    const responses = Object.entries(route.responses).filter(([status]) => status !== "default").flatMap(([status, it]) => bodyItem(status, resolved(it)));
    return [`### \`${method.toUpperCase()} ${path}\``, `${route.summary}. ${route.description ?? ""}`, request.join("\n"), "Responses:", responses.join("\n")];
  }));
  const types = Object.entries(components.schemas).flatMap(([name, schema]) => [`### ${name}`, schema.description ?? "", fields(schema).join("\n")]);
  const errors = `Every route can also answer with an [error](#error). ${components.responses.Error.description}`;
  return ["# Routes of the HTTP API", info.description, errors, "## Routes", ...routes, "## Types", ...types].join("\n\n");
}
