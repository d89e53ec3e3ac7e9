/** The AES-NI bit of OpenSSL's capability vector: https://docs.openssl.org/3.0/man3/OPENSSL_ia32cap/ */
const AES_NI = 1n << 57n;

/**
 * Returns whether OpenSSL has to compute AES in software.
 *
 * @param cpuinfo The content of /proc/cpuinfo, which lists `flags` on x86 and `Features` on ARM. Without either line,
 *   nothing is known to be missing.
 * @param ia32cap The variable `OPENSSL_ia32cap`, which replaces the CPU's capabilities or, after `~`, masks some.
 */
export function lacksAes(cpuinfo: string, ia32cap = ''): boolean {
  const features = cpuinfo.split('\n').find((line) => /^(?:flags|Features)\b/.test(line));
  if (features !== undefined && !features.split(' ').includes('aes')) return true;
  const [, tilde, bits] = /^(~?)(0x[\da-f]{1,16}|\d{1,20})/i.exec(ia32cap) ?? [];
  if (bits === undefined) return false;
  const isListed = (BigInt(bits) & AES_NI) !== 0n;
  return tilde ? isListed : !isListed;
}
