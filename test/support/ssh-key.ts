/** Returns the base64 part of a well-formed `ssh-ed25519` public key. */
export const ed25519Key = (fill: string): string =>
  Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.alloc(32, fill)]).toString(
    'base64',
  );
