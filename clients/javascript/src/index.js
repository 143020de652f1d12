export { Gossiper } from "./client.js";
export { ConflictError, GossiperError, RefusedError, UnavailableError } from "./errors.js";
