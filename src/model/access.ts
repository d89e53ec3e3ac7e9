/** Who calls the API, and with which rights (ADR 66). */

import { compareFields } from '../base/compare-fields.ts';

/** Each role has the rights of those before it. */
export const ROLES = ['viewer', 'deployer', 'admin'] as const;
export type Role = (typeof ROLES)[number];

export interface Rights {
  readonly role: Role;
  readonly stacks: readonly string[];
  /** What an admin has allowed a deployer beyond its stacks, as `KIND` or `KIND=NAME`. */
  readonly grants: readonly string[];
}

export const ADMIN_RIGHTS: Rights = { role: 'admin', stacks: [], grants: [] };

const hasSameItems = (a: readonly string[], b: readonly string[]) =>
  new Set(a).symmetricDifference(new Set(b)).size === 0;

export const isSameRights = compareFields<Rights>({
  role: 'value',
  stacks: hasSameItems,
  grants: hasSameItems,
});

/** Returns whether one of the stacks, as a fleet, could have an instance of this name. */
export const isInstanceName = (stacks: readonly string[], name: string): boolean =>
  stacks.some(
    (one) => name.startsWith(`${one}-`) && /^[a-z0-9-]+$/.test(name.slice(one.length + 1)),
  );

export const ownsStack = (
  { stacks, grants }: Omit<Rights, 'role'>,
  stack: string | undefined,
): boolean =>
  stack !== undefined &&
  (stacks.includes(stack) || (grants.includes('sites') && isInstanceName(stacks, stack)));

export const mayChangeStack = (rights: Rights, stack: string | undefined): boolean =>
  rights.role === 'admin' || (rights.role === 'deployer' && ownsStack(rights, stack));

/** The client of a connection. The agent that accepted the connection says who it is, never the client. */
export interface Caller extends Rights {
  /** The name of a credential, a user or a service. It is a user's text. */
  readonly name: string;
  readonly via: 'socket' | 'tcp' | 'certificate' | 'ssh' | 'task' | 'node';
  /** The id of a credential that the swarm lists. */
  readonly credential?: string;
  /** The client's address, or empty for a process of this host. */
  readonly from: string;
}

/** A client certificate or an ssh key that the swarm lists. It is valid for as long as the store has this row. */
export interface Credential extends Rights {
  readonly id: string;
  /** Several credentials may have one name, such as a certificate and its successor. */
  readonly name: string;
  readonly kind: 'certificate' | 'ssh';
  readonly createdAtMs: number;
  /** Absent if the credential does not expire. */
  readonly expiresAtMs?: number;
  /** The public key of the root CA that signed a certificate, as in `certIssuerPublicKey`. */
  readonly issuer?: string;
  /** The fingerprint of an ssh key, as `ssh-keygen -l` prints it. It proves nothing: sshd checks the key. */
  readonly fingerprint?: string;
  /** `TYPE BASE64`, which `shoal node add` installs on managers. */
  readonly publicKey?: string;
  /** An admin's ssh key that has a full login on every node. Only the removal of its lines revokes it. */
  readonly hasShell?: true;
}

export const hasExpired = ({ expiresAtMs }: Pick<Credential, 'expiresAtMs'>, nowMs: number) =>
  expiresAtMs !== undefined && nowMs > expiresAtMs;

/** Only a certificate has a lifetime. */
export type CredentialRequest = Rights &
  Pick<Credential, 'name' | 'fingerprint' | 'publicKey' | 'hasShell'> &
  ({ readonly kind: 'ssh' } | { readonly kind: 'certificate'; readonly lifeMs: number });

/** A certificate has the contents of the three files that the docker CLI needs for TLS. */
export interface IssuedCredential {
  readonly id?: string;
  readonly caPem?: string;
  readonly certPem?: string;
  readonly keyPem?: string;
}

/** The forced command of an ssh key narrows its connection with this route, whose answer has this header. */
export const SSH_LOGIN_PATH = '/shoal/v1/ssh-login';
export const SSH_LOGIN_HEADER = 'Shoal-Login';
/** The line of a key with a shell sets this variable to `ID:NAME` of its credential. */
export const SSH_KEY_VARIABLE = 'SHOAL_SSH_KEY';
