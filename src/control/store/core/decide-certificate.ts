/** The leader decides what to order (`features/https/acme`). The store only keeps it from overwriting what it has not read. */
import { type CommandOf, change, checkVersion, type Decision } from './decision.ts';
import { checkSpecSize } from './limits.ts';
import { exhausted } from './refuse.ts';
import { ONLY_ROW, type ReadonlyState } from './state.ts';

const CERTIFICATES_MAX = 8_192;

function nextRevision(row: { readonly revision: number } | undefined, revision: number): number {
  checkVersion({ version: row?.revision ?? 0 }, revision);
  return revision + 1;
}

function checkRoom(state: ReadonlyState, name: string): void {
  if (state.row('certificate', name) === undefined && state.size('certificate') >= CERTIFICATES_MAX)
    throw exhausted('certificate', `the swarm has ${CERTIFICATES_MAX} certificates`);
}

export function putAccount(state: ReadonlyState, command: CommandOf<'acme_account'>): Decision {
  const revision = nextRevision(state.row('acme', ONLY_ROW), command.revision);
  checkSpecSize(command.account, 'the account is too large');
  return { id: '', changes: [change(state, 'acme', ONLY_ROW, { ...command.account, revision })] };
}

export function putCertificate(
  state: ReadonlyState,
  command: CommandOf<'certificate_put'>,
): Decision {
  const { name } = command;
  const before = state.row('certificate', name);
  const revision = nextRevision(before, command.revision);
  if (command.state === undefined)
    return { id: name, changes: before ? [change(state, 'certificate', name, undefined)] : [] };
  checkSpecSize(command.state, 'the certificate is too large');
  checkRoom(state, name);
  const after = { ...command.state, name, revision, requests: before?.requests ?? 0 };
  return { id: name, changes: [change(state, 'certificate', name, after)] };
}

export function requestCertificate(
  state: ReadonlyState,
  { name }: CommandOf<'certificate_request'>,
): Decision {
  checkRoom(state, name);
  const row = state.row('certificate', name) ?? { name, revision: 0, requests: 0, orders: [] };
  const after = { ...row, requests: row.requests + 1 };
  return { id: name, changes: [change(state, 'certificate', name, after)] };
}
