/** What an admin can allow a deployer beyond its stacks. docs/reference/access.md explains each kind. */
import { canonicalCapability, isCapability } from './capabilities.ts';

/** The form of each kind's name, or an empty text for a kind without one. */
const GRANT_KINDS = {
  network: 'NAME',
  secret: 'NAME',
  config: 'NAME',
  volume: 'NAME',
  image: 'REPOSITORY',
  name: 'NAME',
  hostname: 'NAME',
  port: 'NUMBER',
  'host-port': 'NUMBER',
  address: 'ADDRESS',
  subnet: 'CIDR',
  bind: 'PATH',
  'bind-ro': 'PATH',
  'volume-driver': 'NAME',
  'log-driver': 'NAME',
  cap: 'NAME',
  device: 'NAME',
  sysctl: 'NAME',
  ulimit: 'NAME',
  label: 'NAME',
  sites: '',
  policy: '',
  privileged: '',
  host: '',
} as const;

export type GrantKind = keyof typeof GRANT_KINDS;
export type Grant = GrantKind | `${GrantKind}=${string}`;

const FORMS = Object.entries(GRANT_KINDS).map(([kind, form]) => (form ? `${kind}=${form}` : kind));

/** Says how to write a grant of the text's kind, or lists all kinds if it has none. */
export function describeGrantForm(text: string): string {
  const form = FORMS.find((one) => one.split('=')[0] === text.split('=', 1)[0]);
  if (form === 'cap=NAME') return `${form} with a name from capabilities(7), such as cap=NET_ADMIN`;
  return form?.replace('=PATH', '=/PATH') ?? `one of ${FORMS.join(', ')}`;
}

/** A name has no braces, because a template would let the deployer choose its value. */
const NAME_FORMS: Readonly<Record<string, RegExp>> = {
  '': /^$/,
  NUMBER: /^=(?:0|[1-9]\d{0,4})$/,
  PATH: /^=\/[^\p{Cc}{},"]{0,255}$/u,
};
const ANY_NAME = /^=[\w*/[][\w.:*/=[\]-]{0,255}$/;

/** Returns the grant as `Rights.grants` has it, or `undefined` if the text is none. */
export function parseGrant(text: string): Grant | undefined {
  const [kind = ''] = text.split('=', 1);
  if (!Object.hasOwn(GRANT_KINDS, kind)) return undefined;
  const rest = text.slice(kind.length);
  if (!(NAME_FORMS[GRANT_KINDS[kind as GrantKind]] ?? ANY_NAME).test(rest)) return undefined;
  if (kind !== 'cap') return text as Grant;
  return isCapability(rest.slice(1)) ? `cap=${canonicalCapability(rest.slice(1))}` : undefined;
}
