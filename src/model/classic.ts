export const CLASSIC_STRATEGIES = ['spread', 'binpack', 'random'] as const;
export type ClassicStrategy = (typeof CLASSIC_STRATEGIES)[number];

/** A group of nodes (`token://…`). Its members have a label with the token. */
export interface Discovery {
  readonly token: string;
}

const TOKEN = /^[0-9a-f]{32}$/;
/** `token://HOST/PATH/TOKEN` named a discovery server, which Shoal does not need. */
const URL = /^token:\/\/(?:[^/]+\/)*(?<token>[^/]+)\/?$/;

const LABEL_PREFIX = 'com.docker.shoal.discovery.';

/** @returns The group, or an error message. */
export function parseDiscovery(text: string): Discovery | string {
  const scheme = /^(?<scheme>[a-z]+):\/\//.exec(text)?.groups?.['scheme'];
  if (scheme !== undefined && scheme !== 'token')
    return `${scheme}:// discovery is not supported: the swarm itself knows its nodes. Use token://TOKEN, as printed by shoal swarm create`;
  const token = URL.exec(text)?.groups?.['token'] ?? text;
  if (!TOKEN.test(token))
    return `'${text}' is not a discovery token: expected token:// and 32 hexadecimal digits, as printed by shoal swarm create`;
  return { token };
}

/** Name of the label. Its value is the node's address in the group. */
export const discoveryLabel = (token: string): string => `${LABEL_PREFIX}${token}`;

export const isDiscoveryLabel = (label: string): boolean => label.startsWith(LABEL_PREFIX);
