import { randomBytes } from 'node:crypto';
import { addNetns, deleteNetns } from '../../support/netns.ts';
import { Pinger, type PingOptions } from './icmp.ts';
import {
  type Finished,
  launch,
  must,
  type Running,
  type RunOptions,
  run,
  start,
  type Teardown,
} from './process.ts';

/** A network namespace, in place of an application's host. */
export class Netns {
  readonly name: string;

  private constructor(name: string) {
    this.name = name;
  }

  /** Deleted after the test. */
  static async make(t: Teardown): Promise<Netns> {
    const netns = new Netns(`she-${randomBytes(4).toString('hex')}`);
    t.teardown(() => netns.remove());
    addNetns(netns.name, 'down');
    return netns;
  }

  get path(): string {
    return `/run/netns/${this.name}`;
  }

  async remove(): Promise<void> {
    deleteNetns(this.name);
  }

  argv(command: readonly string[]): readonly string[] {
    return ['nsenter', `--net=${this.path}`, '--', ...command];
  }

  run(command: readonly string[], options: RunOptions = {}): Promise<Finished> {
    return run(this.argv(command), options);
  }

  must(command: readonly string[], options: RunOptions = {}): Promise<string> {
    return must(this.argv(command), options);
  }

  start(t: Teardown, command: readonly string[], options: RunOptions = {}): Running {
    return start(t, this.argv(command), options);
  }

  launch(command: readonly string[]): Running {
    return launch(this.argv(command));
  }

  /** Names of the interfaces except `lo`. */
  async links(): Promise<readonly string[]> {
    const links = JSON.parse(await must(['ip', '-n', this.name, '-j', 'link'])) as {
      ifname: string;
    }[];
    return links.map((link) => link.ifname).filter((name) => name !== 'lo');
  }

  pingArgv(address: string, options: Omit<PingOptions, 'pattern'> = {}): readonly string[] {
    const { count = 1, payloadBytes = 56, intervalMs = 200, timeoutMs = 1000 } = options;
    return [
      ...['ping', '-n', '-c', `${count}`, '-s', `${payloadBytes}`, '-i', `${intervalMs / 1000}`],
      ...['-W', `${timeoutMs / 1000}`, ...(options.dontFragment ? ['-M', 'do'] : []), address],
    ];
  }

  /** @returns The number of replies. */
  async ping(address: string, options: PingOptions = {}): Promise<number> {
    const { count = 1, timeoutMs = 1000 } = options;
    const pinger = new Pinger(this.path, address, { ...options, count });
    await pinger.waitForReplies(count, timeoutMs);
    pinger.close();
    return pinger.received;
  }

  /** Pings until the test ends. */
  startPinging(t: Teardown, address: string, options: PingOptions): Pinger {
    const pinger = new Pinger(this.path, address, options);
    t.teardown(() => pinger.close());
    return pinger;
  }
}

function sequencesOf(output: string): readonly number[] {
  return [
    ...new Set([...output.matchAll(/icmp_seq=(\d+) ttl=/g)].map((match) => Number(match[1]))),
  ];
}

/** Replies, from the summary of ping. */
export function receivedOf(output: string): number {
  return Number(/, (\d+) received/.exec(output)?.[1] ?? 0);
}

/** Requests, from the summary of ping. */
export function sentOf(output: string): number {
  return Number(/(\d+) packets transmitted/.exec(output)?.[1] ?? 0);
}

/** Sequence numbers without reply, up to the last reply: later ones may have been in flight at the end. */
export function lostOf(output: string): readonly number[] {
  const received = new Set(sequencesOf(output));
  const sent = Array.from({ length: Math.max(0, ...received) }, (_, index) => index + 1);
  return sent.filter((sequence) => !received.has(sequence));
}
