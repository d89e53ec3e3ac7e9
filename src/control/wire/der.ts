const SEQUENCE = 0x30;
const INTEGER = 0x02;
/** `[0] EXPLICIT Version` of a certificate. */
const VERSION = 0xa0;
/** Bytes of a length field; more would exceed the size of any certificate. */
const LENGTH_BYTES_MAX = 4;

interface Element {
  readonly tag: number;
  /** Offset of the content. */
  readonly start: number;
  readonly end: number;
}

function elementAt(der: Uint8Array, offset: number, limit: number): Element | undefined {
  const tag = der[offset];
  const first = der[offset + 1];
  if (tag === undefined || first === undefined) return undefined;
  let start = offset + 2;
  let length = first;
  if (first >= 0x80) {
    const count = first - 0x80;
    if (count === 0 || count > LENGTH_BYTES_MAX) return undefined;
    length = 0;
    for (let i = 0; i < count; i++) length = length * 256 + (der[start + i] ?? 0);
    start += count;
  }
  const end = start + length;
  return end > limit ? undefined : { tag, start, end };
}

/**
 * DER of the issuer's name in a certificate, which Node exposes only as text. RFC 5280 §4.1: it follows version,
 * serial number and algorithm. `undefined` if `der` is no certificate.
 */
export function issuerNameOf(der: Uint8Array): Uint8Array | undefined {
  const certificate = elementAt(der, 0, der.length);
  const body = certificate && elementAt(der, certificate.start, certificate.end);
  if (certificate?.tag !== SEQUENCE || body?.tag !== SEQUENCE) return undefined;
  let at = body.start;
  for (const tag of [VERSION, INTEGER, SEQUENCE]) {
    const element = elementAt(der, at, body.end);
    if (element?.tag === tag) at = element.end;
    // Version 1 certificates omit the version.
    else if (tag !== VERSION) return undefined;
  }
  const issuer = elementAt(der, at, body.end);
  return issuer?.tag === SEQUENCE ? der.slice(at, issuer.end) : undefined;
}
