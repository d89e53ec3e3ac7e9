// Builds and runs the libFuzzer targets, with ASan, UBSan and LeakSanitizer.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { buildBinary, listCppSources, root } from '../../../scripts/setup.mjs';
import { DEBUG_FLAGS, OUTPUT_DIRECTORY, SANITIZER_FLAGS } from '../build.ts';
import { runWithoutAslr } from '../run.ts';
import { writeSeeds } from './seeds.ts';

/** The targets, and the outcomes (see `reach` in harness.h) that mutated inputs must produce. */
const TARGETS = {
  frames: ['malformed', 'segmented', 'coalesced TCPv4', 'coalesced TCPv6', 'coalesced UDP'],
  decrypt: ['truncated', 'unknown key', 'bad tag', 'replayed', 'datagram', 'envelope'],
  receive: [
    'plain super-frame',
    'decrypted super-frame',
    'joined envelopes',
    'relayed envelope',
    'delivered',
    'delivered by a lane',
    'cached',
  ],
  transmit: [
    'copied',
    'VXLAN',
    'local',
    'encrypted',
    'envelope',
    'message',
    'sent by a lane',
    'cached',
  ],
};

const FUZZER = join(OUTPUT_DIRECTORY, 'fuzzer');
const ARTIFACTS = join(root, '.shoal/failed');
const WRAPPED_CALLS = ['bind', 'read', 'recvmmsg', 'sendmmsg', 'sendmsg', 'writev'];

function hasLibFuzzer(): boolean {
  const { stdout, status } = spawnSync('clang++', ['-print-runtime-dir'], { encoding: 'utf8' });
  return status === 0 && existsSync(stdout.trim());
}

function buildFuzzer(): void {
  const sanitizers = [...SANITIZER_FLAGS.address, '-fsanitize=fuzzer'];
  // cipher.cc finds OpenSSL with dlsym, so no symbol tells the linker that the library is needed.
  const openSsl = ['-Wl,--no-as-needed', '-l:libcrypto.so.3'];
  const recipe = {
    cxx: 'clang++',
    sources: ['src/dataplane/native/packets', 'test/sanitizers/fuzz'].flatMap(listCppSources),
    flags: [...DEBUG_FLAGS, ...sanitizers, '-fno-access-control'],
    variants: [[...sanitizers, ...openSsl, ...WRAPPED_CALLS.map((name) => `-Wl,--wrap=${name}`)]],
  };
  if (!buildBinary(recipe, FUZZER)) throw new Error(`cannot build ${FUZZER}`);
}

/** Returns how often each outcome occurred. */
async function runFuzzer(t: Test, args: readonly string[]): Promise<Map<string, number>> {
  const { status, stdout, stderr } = await runWithoutAslr([FUZZER, ...args]);
  const output = stderr.replace(/^#\d+\t(NEW|REDUCE|pulse).*\n/gm, '');
  t.equal(status, 0, 'no crash, leak or failed check', { args: args.join(' '), output });
  t.comment(/^#\d+\tDONE.*/m.exec(stderr)?.[0] ?? 'not completed');
  return new Map(
    Array.from(stdout.matchAll(/^(.+): (\d+)$/gm), ([, name, count]) => [name!, Number(count)]),
  );
}

/** @param limits libFuzzer options that set the seed and the length of each target's run. */
export function fuzzCampaign(t: Test, limits: readonly string[]): void {
  const skip = !hasLibFuzzer() && 'needs clang and libclang-rt-dev';
  for (const [target, outcomes] of Object.entries(TARGETS))
    t.test(`fuzz target ${target}`, { skip }, async (t) => {
      buildFuzzer();
      const corpus = t.testdir();
      await writeSeeds(corpus);
      mkdirSync(ARTIFACTS, { recursive: true });
      const args = [
        `--target=${target}`,
        `-artifact_prefix=${ARTIFACTS}/${target}-`,
        '-max_len=4096',
        '-timeout=60',
        '-reload=0',
        '-print_funcs=0',
        corpus,
      ];
      const bySeeds = await runFuzzer(t, [...args, '-runs=0']);
      if (!t.passing()) return;
      const total = await runFuzzer(t, [...args, ...limits]);
      if (!t.passing()) return;
      for (const outcome of outcomes) {
        const count = (total.get(outcome) ?? 0) - (bySeeds.get(outcome) ?? 0);
        t.ok(count > 0, `mutated inputs reach "${outcome}" (${count} times)`);
      }
    });
}
