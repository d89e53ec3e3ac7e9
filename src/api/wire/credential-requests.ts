import * as z from 'zod';
import { ADMIN_RIGHTS, type CredentialRequest, ROLES } from '../../model/access.ts';
import { describeGrantForm, parseGrant } from '../../model/grants.ts';
import { badRequest } from './errors.ts';
import { read } from './fields.ts';
import { pathSegment } from './shoal-requests.ts';

const CERTIFICATE_DAYS_MAX = 3_650;
const DAY_MS = 86_400_000;
const STACKS_MAX = 64;
const GRANTS_MAX = 128;

const name = z
  .string()
  .regex(/^[\w][\w.@-]{0,62}$/, 'expected a name of letters, digits, . @ - and _');
const days = z.int().min(1).max(CERTIFICATE_DAYS_MAX);
const role = z.literal('admin', 'POST /shoal/v1/credentials issues the other roles').optional();

export function readClientCertificate(body: unknown): CredentialRequest {
  const asked = read(z.object({ name, days, role }), body);
  return { ...ADMIN_RIGHTS, kind: 'certificate', name: asked.name, lifeMs: asked.days * DAY_MS };
}

const credentialBody = z.strictObject({
  kind: z.enum(['certificate', 'ssh']),
  name,
  role: z.string(),
  stacks: z.array(pathSegment).max(STACKS_MAX).default([]),
  grants: z.array(z.string()).max(GRANTS_MAX).default([]),
  days: days.optional(),
  fingerprint: z.string().max(64).exactOptional(),
  hasShell: z.literal(true).exactOptional(),
});

function readGrant(text: string): string {
  const grant = parseGrant(text);
  if (grant !== undefined) return grant;
  throw badRequest(`'${text.slice(0, 80)}' is not a valid grant: use ${describeGrantForm(text)}`);
}

const publicKeySchema = z
  .string()
  .max(4_096)
  .regex(/^[\w@.-]+ [A-Za-z\d+/=]+$/, 'expected a public key as TYPE BASE64');

export const readPublicKey = (body: unknown) =>
  read(z.object({ publicKey: publicKeySchema }), body).publicKey;

/** @param publicKey The query parameter of that name. */
export function readCredential(body: unknown, publicKey?: string | null): CredentialRequest {
  const { kind, days, ...asked } = read(credentialBody, body);
  const { stacks, grants } = asked;
  const role = ROLES.find((one) => one === asked.role);
  if (role === undefined)
    throw badRequest(
      `'${asked.role.slice(0, 80)}' is not a valid role: use viewer, deployer or admin`,
    );
  if (role === 'deployer' && stacks.length === 0)
    throw badRequest('a deployer needs a stack: name one with --stack');
  if (role !== 'deployer' && stacks.length + grants.length > 0)
    throw badRequest(`the role ${role} has no stacks or grants: use --role deployer`);
  // An admin's certificate could always have any name.
  if (['local', 'shoal'].includes(asked.name) && (role !== 'admin' || kind === 'ssh'))
    throw badRequest(`the name ${asked.name} is reserved: choose another --name`);
  if (asked.hasShell && (role !== 'admin' || kind !== 'ssh' || !publicKey))
    throw badRequest("only an admin's ssh key can have a shell: use --role admin, or omit --shell");
  const common = { ...asked, role, grants: grants.map(readGrant) };
  if (kind === 'ssh' && days === undefined)
    return { ...common, kind, ...(publicKey && { publicKey: read(publicKeySchema, publicKey) }) };
  if (kind === 'certificate' && days) return { ...common, kind, lifeMs: days * DAY_MS };
  throw badRequest('the field days is required for a certificate, and not allowed for an ssh key');
}

const loginQuery = z.strictObject({
  credential: z.string().min(1).max(64).optional(),
  user: z.string().max(256).default(''),
  from: z.string().max(64).default(''),
});

export const readSshLogin = (query: URLSearchParams) => read(loginQuery, Object.fromEntries(query));
