import { assert, unreachable } from '../../../src/base/assert.ts';
import type {
  LogEntry,
  Membership,
  ProposalOutcome,
  RaftMessage,
  RaftPersist,
  RaftReady,
  RaftStatus,
} from '../../../src/control/raft/core/types.ts';
import { decodeMembers } from '../../../src/control/raft/wire/members.ts';

// Transcripts of scenario files, one line per event. `index@term` is a log position.

export function membersText(members: Membership): string {
  const text = members.map(({ id, voter, context }) => {
    const about = context === `m${id}` ? '' : `(${context})`;
    return `${id}${voter ? '' : '?'}${about}`;
  });
  return text.join(' ') || 'none';
}

export function entryText({ index, term, kind, data }: LogEntry): string {
  const place = `${index}@${term}`;
  if (kind === 'noop') return `${place} no-op`;
  if (kind === 'members') return `${place} members ${membersText(decodeMembers(data) ?? [])}`;
  const text = Buffer.from(data).toString();
  return `${place} ${text.length > 20 ? `${text.slice(0, 8)}.. (${text.length} bytes)` : text}`;
}

const entriesText = (entries: readonly LogEntry[]) =>
  entries.length > 5
    ? `${entries.slice(0, 2).map(entryText).join(', ')} .. ${entryText(entries.at(-1) as LogEntry)}`
    : entries.map(entryText).join(', ');

export function messageText(message: RaftMessage): string {
  const { from, to, term } = message;
  return `${from} -> ${to} term ${term}: ${bodyText(message)}`;
}

function bodyText(message: RaftMessage): string {
  switch (message.kind) {
    case 'pre_vote':
    case 'vote': {
      const name = message.kind === 'vote' ? 'vote request' : 'pre-vote request';
      const transfer = message.transfer ? ', leadership transfer' : '';
      return `${name}, log ends at ${message.lastIndex}@${message.lastTerm}${transfer}`;
    }
    case 'pre_vote_reply':
      return message.granted ? 'pre-vote granted' : 'pre-vote denied';
    case 'vote_reply':
      return message.granted ? 'vote granted' : 'vote denied';
    case 'append': {
      const previous = `${message.prevIndex}@${message.prevTerm}`;
      const what =
        message.entries.length === 0 ? 'empty append' : `append ${entriesText(message.entries)}`;
      return `${what} after ${previous}; commit ${message.commitIndex}`;
    }
    case 'append_reply': {
      if (message.accepted) return `append accepted, match ${message.index}`;
      if (message.hintIndex === 0 && message.index === 0) return 'append rejected, stale term';
      return `append after ${message.index} rejected, hint ${message.hintIndex}@${message.hintTerm}`;
    }
    case 'heartbeat':
    case 'rest_heartbeat':
      return `heartbeat, commit ${message.commitIndex}${roundText(message.readRound)}`;
    case 'heartbeat_reply':
      return `heartbeat reply${roundText(message.readRound)}`;
    case 'snapshot':
      return `snapshot at ${message.meta.index}@${message.meta.term}`;
    case 'timeout_now':
      return 'timeout now';
    case 'read_index':
      return 'read index request';
    case 'read_index_reply':
      return `read index ${message.index}`;
    default:
      return unreachable(message);
  }
}

const roundText = (round: number) => (round === 0 ? '' : `, round ${round}`);

export function statusText(status: RaftStatus): string {
  const { role, term, leader, commitIndex, members, leaderReady, readOnly } = status;
  const name = role.replace('_', '-');
  const roleText = role === 'follower' && leader !== 0 ? `follower of ${leader}` : name;
  const ready = role === 'leader' && !leaderReady ? ', not ready' : '';
  const full = readOnly ? ', disk full' : '';
  return `${roleText}, term ${term}, commit ${commitIndex}, members ${membersText(members)}${ready}${full}`;
}

export function persistText({
  persistId,
  entries,
  reset,
  hardState,
  messages,
}: RaftPersist): string {
  const parts: string[] = [];
  if (reset !== undefined) parts.push(`reset after ${reset.index}@${reset.term}`);
  if (entries.length > 0) parts.push(entriesText(entries));
  if (hardState !== undefined) {
    const { term, vote, commitIndex } = hardState;
    parts.push(`term ${term}, vote ${vote === 0 ? 'none' : vote}, commit ${commitIndex}`);
  }
  if (messages.length > 0) parts.push(`then send ${messages.length}`);
  return `write ${persistId}: ${parts.join('; ')}`;
}

export function outcomeText(outcome: ProposalOutcome): string {
  if ('refused' in outcome) return `refused: ${outcome.refused}`;
  return `appended at ${outcome.index}@${outcome.term}`;
}

export function readyText(ready: RaftReady): string[] {
  const lines: string[] = [];
  if (ready.status !== undefined) lines.push(statusText(ready.status));
  for (const outcome of ready.proposals) lines.push(outcomeText(outcome));
  for (const message of ready.messages) lines.push(messageText(message));
  if (ready.persist !== undefined) lines.push(persistText(ready.persist));
  if (ready.restore !== undefined)
    lines.push(`restores ${ready.restore.index}@${ready.restore.term}`);
  if (ready.committed.length > 0) lines.push(`applies ${entriesText(ready.committed)}`);
  for (const { request, index } of ready.reads)
    lines.push(`read ${request}: ${index === undefined ? 'failed' : `index ${index}`}`);
  for (const id of ready.snapshots) lines.push(`requests a snapshot for ${id}`);
  return lines;
}

/** A command of a scenario file, with its expected transcript. */
export interface ScenarioStep {
  /** Comments and blank lines before the command. */
  readonly before: readonly string[];
  readonly command: string;
  readonly expected: readonly string[];
}

/** Commands start with `> `. The transcript follows, up to a blank line or a comment (`#`). */
export function parseScenario(text: string): ScenarioStep[] {
  const steps: { before: string[]; command: string; expected: string[] }[] = [];
  let before: string[] = [];
  let inTranscript = false;
  for (const line of text.trimEnd().split('\n')) {
    if (line.startsWith('> ')) {
      steps.push({ before, command: line.slice(2), expected: [] });
      before = [];
      inTranscript = true;
    } else if (line === '' || line.startsWith('#')) {
      before.push(line);
      inTranscript = false;
    } else {
      assert(inTranscript, `transcript without a command: ${line}`);
      steps.at(-1)?.expected.push(line);
    }
  }
  return steps;
}

export function formatScenario(steps: readonly ScenarioStep[]): string {
  const lines = steps.flatMap(({ before, command, expected }, i) => [
    ...(i > 0 && before.length === 0 ? [''] : before),
    `> ${command}`,
    ...expected,
  ]);
  return `${lines.join('\n')}\n`;
}
