export { Gossiper } from "./client.js";
export { GossiperError, RefusedError, UnavailableError } from "./errors.js";
