export { Gossiper } from "./client.js";
export {
  ConflictError,
  GossiperError,
  ReachError,
  RefusedError,
  UnavailableError,
} from "./errors.js";
