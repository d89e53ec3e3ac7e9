// Runs before anything else is loaded, also on versions of Node that cannot parse the program.
/** Early releases of 26 silently stop after the first frame of a zstd stream, which would corrupt image layers. */
export const NODE_MIN = /** @type {const} */ ([26, 10]);

export function checkNode() {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
  if (major > NODE_MIN[0] || (major === NODE_MIN[0] && minor >= NODE_MIN[1])) return;
  console.error(
    `shoal: Shoal needs Node ${NODE_MIN.join('.')} or newer, this is ${process.versions.node}: install it from https://nodejs.org, or use a package of Shoal that includes Node`,
  );
  process.exit(1);
}
