// The page of `gossiper play`, inside a frame of the static page.

// The session must be replaced before that page sends its first request.
import "./embed.js";
import "play:main.js";
import "./frame.js";
