// The words that readers use for one thing. A word also finds the others of its line, in all their forms.

export const SYNONYMS = [
  // The manual often states a limit with "at most" or "at least".
  "limit maximum max largest most",
  "minimum min smallest least",
  "acknowledge ack confirm",
  "damage corrupt",
  "flag option",
  "folder directory",
  "lose lost loss",
  "memory ram",
  "pattern wildcard",
  "refuse reject",
  "remove delete",
  "restore recover undo",
  "retain retention keep kept",
  "several multiple",
  "start startup boot",
  "stop shutdown",
  "tls ssl https",
  "token authentication auth",
  "ttl lifetime expire expiry",
];
