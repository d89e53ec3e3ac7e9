// Runs before anything else is loaded, also on versions of Node that cannot parse the program.
export const NODE_MIN = /** @type {const} */ ([20, 19]);

export function checkNode() {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
  // Node 21 and the first releases of 22 lack what 20 got later.
  const isEarly = major === 21 || (major === 22 && minor < 3);
  if (!isEarly && (major > NODE_MIN[0] || (major === NODE_MIN[0] && minor >= NODE_MIN[1]))) return;
  console.error(
    `shoal: Shoal needs Node ${isEarly ? '22.3' : NODE_MIN.join('.')} or newer, this is ${process.versions.node}`,
  );
  process.exit(1);
}
