import * as z from 'zod';
import type { Parsed } from '../../base/parsed.js';
import type { EncryptionRequest } from '../../model/encryption.js';
import {
  CAUSE_CHARS_MAX,
  RELEASE_OUTCOMES,
  type TurnRef,
  type TurnRequest,
} from '../../model/releases.js';
import { PATH_CHARS_MAX } from '../../model/service-model.js';
import { badRequest } from './errors.js';
import { flag, read } from './fields.js';
import type { FlowsQuery, HistoryQuery, RecoverRequest } from './records.js';

const HISTORY_LIMIT_MAX = 10_000;
const FLOWS_LIMIT_MAX = 10_000;
const LIMIT_DEFAULT = 100;

function limitOf(query: URLSearchParams, max: number): number {
  const limit = query.get('limit') ?? String(LIMIT_DEFAULT);
  if (/^\d{1,5}$/.test(limit) && Number(limit) >= 1 && Number(limit) <= max) return Number(limit);
  throw badRequest(`invalid limit '${limit}': use a number from 1 to ${max}`);
}

export function readHistoryQuery(query: URLSearchParams): HistoryQuery {
  const object = query.get('object') ?? '';
  return { limit: limitOf(query, HISTORY_LIMIT_MAX), ...(object !== '' && { object }) };
}

export function readFlowsQuery(query: URLSearchParams): FlowsQuery {
  const service = query.get('service') ?? '';
  return { limit: limitOf(query, FLOWS_LIMIT_MAX), ...(service !== '' && { service }) };
}

const pathBody = z.object({
  path: z
    .string()
    .max(PATH_CHARS_MAX)
    .refine((path) => path.startsWith('/'), 'expected an absolute path'),
});

/** Reads the path of a file on the agent's host. */
export function readPath(body: unknown): string {
  return read(pathBody, body).path;
}

export function readRecover(body: unknown): RecoverRequest {
  return read(z.object({ force: flag }), body);
}

const encryptionBody = z.object({
  required: z.boolean().exactOptional(),
  networks: z.array(z.string().max(255)).max(4_096).default([]),
});

export function readEncryptionRequest(body: unknown): EncryptionRequest {
  return read(encryptionBody, body);
}

export const turnPart = z.string().regex(/^[\w.-]{1,64}$/, 'expected letters, digits, . - and _');
const turnBody = z.discriminatedUnion('action', [
  z.object({
    action: z.literal('take'),
    version: z.int().min(0),
    origin: z.discriminatedUnion('kind', [
      z.object({ kind: z.literal('deploy') }),
      z.object({ kind: z.literal('rollback'), to: z.int().min(1) }),
    ]),
  }),
  z.object({
    action: z.enum(['renew', 'end']),
    result: z
      .object({
        outcome: z.enum(RELEASE_OUTCOMES),
        cause: z.string().max(CAUSE_CHARS_MAX).exactOptional(),
      })
      .exactOptional(),
  }),
]);

export function readTurnRequest(body: unknown): TurnRequest {
  return read(turnBody, body);
}

export function readTurnRef(stack: unknown, id: unknown): TurnRef {
  return read(z.object({ stack: turnPart, id: turnPart }), { stack, id });
}

export function readTurnHeader(header: string | string[] | undefined): TurnRef | undefined {
  if (header === undefined) return undefined;
  const [stack, id] = String(header).split('/');
  return readTurnRef(stack, id);
}

const DISCOVERY_CHARS_MAX = 512;
const discovery = z.string().max(DISCOVERY_CHARS_MAX);
const discoveryBody = z.object({
  discovery,
  address: z
    .string()
    .regex(/^(?:[\w.-]+|\[[0-9a-f:.]+\]):\d{1,5}$/i, 'expected host:port')
    .or(z.literal(''))
    .default(''),
});

export function readDiscovery(body: unknown): z.output<typeof discoveryBody> {
  return read(discoveryBody, body);
}

const file = z.string().max(PATH_CHARS_MAX);
const manageBody = z.object({
  host: z.string().min(1).max(253),
  port: z.int().min(0).max(65_535),
  /** The endpoint has no TLS. */
  plain: z.boolean(),
  strategy: z.string().max(16),
  /** A group of nodes, `token://…`; empty: all nodes. */
  discovery,
  /** Paths of PEM files on the agent's host; absent: use the swarm's CA. */
  files: z.object({ cert: file, key: file, ca: file }).optional(),
});

/** Options of `shoal swarm manage`. */
export type ManageRequest = Parsed<typeof manageBody>;

export function readManage(body: unknown): ManageRequest {
  return read(manageBody, body);
}
