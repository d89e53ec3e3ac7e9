/** Engines report a failed pull only as text, which ends with the error of Go's network stack or the registry's status. */

const TRANSIENT = [
  /(?:dial|read|write) (?:tcp|udp)|connection (?:reset|refused|lost)|broken pipe|no such host/i,
  /i\/o timeout|handshake timeout|Client\.Timeout|deadline exceeded|timeout awaiting/i,
  /\bEOF\b|short read|stream error|GOAWAY/,
  /toomanyrequests|too many requests/i,
  /bad gateway|service unavailable|gateway time-?out|internal server error/i,
];
/** A damaged layer also ends with `unexpected EOF`. */
const LOCAL = /no space left|quota exceeded|register layer|extract layer|processing tar file/i;

/** Returns whether the link or the registry was unavailable. Any unknown error counts as definite. */
export const isTransientFailure = (message: string): boolean =>
  TRANSIENT.some((pattern) => pattern.test(message)) && !LOCAL.test(message);
