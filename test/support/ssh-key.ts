/** Returns the base64 part of a well-formed `ssh-ed25519` public key. */
export const ed25519Key = (fill: string): string =>
  Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.alloc(32, fill)]).toString(
    'base64',
  );

/** Lines of `sshd_config`. OpenSSH's default key exchange, sntrup761, takes most of a login's CPU time. */
export const CHEAP_SSH_ALGORITHMS = `KexAlgorithms curve25519-sha256
Ciphers aes128-gcm@openssh.com`;
