import type { ServiceObject } from '../../../model/service-model.ts';
import type { SwarmError } from '../../../model/swarm-error.ts';
import type { SecretSpec } from '../../../model/swarm-model.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { usesInLabels } from './decide-http.ts';
import {
  type CommandOf,
  change,
  checkVersion,
  type Decision,
  existing,
  newMeta,
  touched,
} from './decision.ts';
import { checkLabels } from './label-checks.ts';
import { checkSpecSize } from './limits.ts';
import { exhausted, invalid, refuse } from './refuse.ts';
import type { StoreRows } from './rows.ts';
import type { ReadonlyState } from './state.ts';

/** Secrets and configs follow the same rules; only their size limits differ. */
export type BlobKind = 'secret' | 'config';
type Create = CommandOf<'secret_create' | 'config_create'>;
type Update = CommandOf<'secret_update' | 'config_update'>;

/** Exclusive upper limits, as in swarmkit. */
const DATA_BYTES_MAX: Readonly<Record<BlobKind, number>> = {
  secret: 500 * 1024,
  config: 1000 * 1024,
};
/** Limit per kind. */
export const BLOBS_MAX = 4_096;
/** Total base64 characters per kind: every manager keeps all contents in memory. */
const DATA_CHARS_MAX = 128 * 1_048_576;
const NAME = /^[a-zA-Z0-9](?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$/;
const NAME_CHARS_MAX = 64;
const BASE64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;

export function createBlob(state: ReadonlyState, kind: BlobKind, command: Create): Decision {
  const { id, spec, data } = command;
  checkBlob(kind, spec, data);
  if (state[`${kind}ByName`](spec.name) !== undefined)
    throw refuse(
      { code: 'SWARM_NAME_TAKEN', kind, name: spec.name },
      `${kind} ${spec.name} already exists`,
    );
  checkCapacity(state, kind, data.length);
  const row = { id, ...newMeta(state, command.atMs), spec, data } as StoreRows[BlobKind];
  return { id, changes: [change(state, kind, id, row)] };
}

export function checkBlob(kind: BlobKind, spec: SecretSpec, data: string): void {
  checkSpec(spec);
  checkLabels(kind, spec.labels);
  checkData(kind, data);
}

function checkSpec(spec: SecretSpec): void {
  if (spec.name === '') throw invalid('name must be provided');
  if (spec.name.length > NAME_CHARS_MAX || !NAME.test(spec.name))
    throw invalid(writeReason('blobName'));
  checkSpecSize(spec, 'the labels are too large: use fewer or shorter ones');
}

function checkData(kind: BlobKind, data: string): void {
  const bytesMax = DATA_BYTES_MAX[kind];
  const bytes = BASE64.test(data) ? base64Bytes(data) : Number.NaN;
  if (!(bytes > 0 && bytes < bytesMax))
    throw invalid(`${kind} data must be larger than 0 and less than ${bytesMax} bytes`);
}

function base64Bytes(data: string): number {
  const padding = data.endsWith('==') ? 2 : data.endsWith('=') ? 1 : 0;
  return (data.length / 4) * 3 - padding;
}

function checkCapacity(state: ReadonlyState, kind: BlobKind, chars: number): void {
  let charsTotal = chars;
  for (const row of state.rows(kind)) charsTotal += row.data.length;
  if (state.size(kind) >= BLOBS_MAX || charsTotal > DATA_CHARS_MAX)
    throw exhausted(kind, `the swarm has no room for more ${kind}s: remove some`);
}

export function updateBlob(state: ReadonlyState, kind: BlobKind, command: Update): Decision {
  const row = existing(state, kind, command.id);
  const { name = row.spec.name, data = row.data } = command;
  if (name !== row.spec.name || data !== row.data) throw invalid(writeReason('blobChanged'));
  checkVersion(row, command.version);
  checkLabels(kind, command.labels, row.spec.labels);
  const spec = { ...row.spec, labels: command.labels };
  checkSpec(spec);
  const after = { ...touched(state, row, command.atMs), spec };
  return { id: row.id, changes: [change(state, kind, row.id, after)] };
}

export function removeBlob(state: ReadonlyState, kind: BlobKind, id: string): Decision {
  const row = existing(state, kind, id);
  const users = [...state.rows('service')]
    .filter((service) => service.pendingDelete !== true)
    .filter(
      (one) => uses(one, kind, row.id) || (kind === 'secret' && usesInLabels(state, one, row.id)),
    )
    .map(({ spec }) => spec.name)
    .sort();
  if (users.length > 0) throw inUse(kind, row.spec.name, users);
  return { id: row.id, changes: [change(state, kind, row.id, undefined)] };
}

function uses({ spec }: ServiceObject, kind: BlobKind, id: string): boolean {
  const { secrets = [], configs = [] } = spec.task.container;
  return kind === 'secret'
    ? secrets.some(({ secretId }) => secretId === id)
    : configs.some(({ configId }) => configId === id);
}

function inUse(kind: BlobKind, name: string, users: readonly string[]): SwarmError {
  const by = `the following ${users.length === 1 ? 'service' : 'services'}: ${users.join(', ')}`;
  return refuse(
    { code: 'SWARM_IN_USE', kind, id: name, by },
    `${kind} '${name}' is in use by ${by}`,
  );
}
