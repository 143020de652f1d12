// The entry for loaders that can't load ES modules, such as Jest's. All other loaders get `src`
// through "exports", so a program that both imports and requires the client has each class once.

// `npm pack` generates CommonJS from `src`. A checkout has only `src`, for loaders that convert it.
try {
  module.exports = require("./generated/index.js");
} catch (error) {
  if (error.code !== "MODULE_NOT_FOUND") throw error;
  module.exports = require("../src/index.js");
}
