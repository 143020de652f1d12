// Private CAs, and the errors of TLS.

import { decode } from "./encoding.js";

/** Returns the certificates in PEM files. @param {NonNullable<import("../types.js").Options["ca"]>} ca */
export function certificatesOf(ca) {
  if (!(/** @type {any} */ (globalThis).process?.versions?.node)) {
    throw new TypeError("ca works only in Node: add the CA to the browser's trust store instead");
  }
  const texts = [ca].flat().map((it) => (ArrayBuffer.isView(it) ? decode(it) : it));
  const certificates = texts
    .join("\n")
    .match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (certificates) return certificates;
  throw new TypeError("ca must be the content of a PEM file with certificates, in UTF-8");
}

/**
 * Whether a node's certificate was rejected. Browsers don't tell.
 * @param {any} error @returns {boolean}
 */
export function isUntrusted(error) {
  if (!error) return false;
  return (
    /CERT|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$/.test(error.code ?? "") || isUntrusted(error.cause)
  );
}
