import type { Command } from 'commander';
import { attempt } from '../../base/attempt.ts';
import { printable } from '../../base/printable.ts';
import { NAMESPACE_LABEL } from '../../model/service-model.ts';
import { chooseAddress } from '../client/address.ts';
import { AgentClient } from '../client/agent-client.ts';
import { dialerOf } from '../client/dialer.ts';
import { SwarmApi } from '../client/swarm-api.ts';
import { takeHostFlags } from '../remote/host-flags.ts';
import { findDefaultAgent } from '../remote/places.ts';
import { listRunningTasks } from '../service/running-task.ts';
import { readBashLine } from './bash-words.ts';
import { type Completion, type CompletionKind, expectedAt } from './candidates.ts';

/** A manager without a quorum answers after 1.5 s. */
const WAIT_MS_MAX = 2_000;
const CANDIDATES_MAX = 5_000;

/**
 * Answers the completion scripts, which call `shoal __complete SHELL WORD…`, or `shoal __complete bash LINE WORD`.
 *
 * @returns The line `files`, or the line `words` and one line for each candidate. For zsh and fish a tab and a description may
 *   follow the candidate.
 */
export async function complete(program: Command, [shell, ...args]: readonly string[]) {
  const bash = shell === 'bash' ? readBashLine(args[0] ?? '', args[1] ?? '') : undefined;
  const words = shell === 'bash' ? (bash?.words ?? []) : args;
  const typed = words.at(-1);
  if (typed === undefined) return ['words'];
  const before = words.slice(0, -1);
  // The value of a flag may be wrong, or is being typed.
  const { address, rest = before } = attempt(() => takeHostFlags(before)) ?? {};
  const expected = expectedAt(program, rest, typed);
  if (expected.isFile) return ['files'];
  const { objects, socket = address, prefix = '' } = expected;
  const names = objects ? await readNames(objects.kind, socket, typed).catch(() => []) : [];
  const candidates: readonly Completion[] = [
    ...expected.candidates,
    // A name must not become a flag, a second line or a command to the terminal.
    ...new Set(names)
      .values()
      .filter((name) => /^[^-]/.test(name) && printable(name) === name)
      .map((name) => ({ word: name + objects?.suffix })),
  ];
  const lines = candidates
    .filter(({ word }) => (prefix + word).startsWith(typed))
    .slice(0, CANDIDATES_MAX)
    .map(({ word, description }) => {
      if (bash) return bash.insertion(prefix + word);
      return `${prefix}${word}${description ? `\t${printable(description)}` : ''}`;
    });
  return ['words', ...lines];
}

async function readNames(
  kind: CompletionKind,
  socket: string | undefined,
  typed: string,
): Promise<string[]> {
  const path = chooseAddress(socket ?? (await findDefaultAgent('', true)), process.env);
  // ssh must not ask for a password in the middle of a line.
  dialerOf(path, { mayAsk: false });
  const client = new AgentClient(path, WAIT_MS_MAX, AbortSignal.timeout(WAIT_MS_MAX));
  if (kind === 'network') return (await client.get('/networks')).map(({ Name }) => Name);
  if (kind === 'task')
    return (await listRunningTasks(client, typed)).running.map(({ name }) => name);
  if (kind === 'stack') {
    const services = await new SwarmApi(client).services(undefined);
    return services.map(({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL] ?? '');
  }
  if (kind === 'node') {
    // Workers answer this too.
    const nodes = await client.call('GET', '/shoal/v1/nodes');
    return nodes.map(({ hostname }) => hostname);
  }
  return (await client.get(`/${kind}s`)).map(({ Spec }) => Spec.Name);
}
