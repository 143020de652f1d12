// Serves the built site until Ctrl-C. Drafts belong to an address, so the port is fixed.

import { messageOf } from "../src/text.js";
import { serve } from "./server.js";

try {
  const { url } = await serve(Number(process.env.PORT ?? 8400));
  console.log(`The page is at ${url}\nCtrl-C stops the server.`);
} catch (error) {
  console.error(`error: ${messageOf(error)}. Choose another port with the variable PORT.`);
  process.exitCode = 1;
}
