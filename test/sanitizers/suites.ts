// Reruns the test files of the native code under a sanitizer.

import { join } from 'node:path';
import type { Test } from 'tap';
import { NATIVE, root } from '../../scripts/setup.mjs';
import { ALLOWED_SKIPS } from '../../scripts/suites.mjs';
import { readTap } from '../../scripts/tap-output.mjs';
import { copyArguments } from '../../scripts/test-loader/tree.mjs';
import { skipUnless } from '../support/prerequisites.ts';
import { SEGMENTS_ADDON } from '../support/segments-addon.ts';
import { ADDON, type Sanitizer } from './build.ts';
import { runSanitized, SANITIZED_NODE } from './run.ts';

const SHIM = 'shoal-shim';

/** Test files, and the binaries that each must load. */
const SUITES: Readonly<Record<string, readonly string[]>> = {
  'test/conformance/native.test.ts': [ADDON],
  'test/conformance/native-proxy.test.ts': [ADDON],
  'test/conformance/native-proxy-handover.test.ts': [ADDON],
  'test/dataplane/io/flow-queues.test.ts': [ADDON],
  'test/dataplane/io/lanes.test.ts': [ADDON],
  'test/dataplane/io/native-cipher.test.ts': [ADDON],
  'test/dataplane/io/native-decision-cache.test.ts': [ADDON],
  'test/dataplane/io/native-e2e.test.ts': [ADDON],
  'test/dataplane/io/native-segments.test.ts': [ADDON, SEGMENTS_ADDON],
  'test/dataplane/io/open.test.ts': [ADDON],
  'test/dataplane/overlay/e2e-native.test.ts': [ADDON],
  'test/dataplane/paths/envelopes.test.ts': [ADDON],
  'test/dataplane/paths/native-envelopes.test.ts': [ADDON, SEGMENTS_ADDON],
  'test/dataplane/services/proxy/io/closing.test.ts': [ADDON],
  'test/dataplane/services/proxy/io/host-port.test.ts': [ADDON],
  'test/dataplane/services/proxy/io/shared-listener.test.ts': [ADDON],
  'test/conformance/host-runtime.test.ts': [SHIM],
  'test/runtime/host/attempts.test.ts': [SHIM],
  'test/runtime/host/hidden.test.ts': [SHIM],
  'test/runtime/host/shutdown.test.ts': [SHIM],
  'test/bench/node/load.test.ts': ['shoal-load'],
};

/** The bugs of canary.cc, and the report that each must cause. */
const CANARY_BUGS: Readonly<Record<Sanitizer, Record<string, RegExp>>> = {
  address: {
    none: /^$/,
    overflow: /AddressSanitizer: heap-buffer-overflow/,
    undefined: /runtime error: signed integer overflow/,
  },
  thread: { none: /^$/, race: /ThreadSanitizer: data race/ },
};

const skip = skipUnless('lab', 'g++', 'setarch', 'unshare');

async function checkCanary(t: Test, sanitizer: Sanitizer): Promise<void> {
  for (const [bug, report] of Object.entries(CANARY_BUGS[sanitizer])) {
    const children = {
      canary: `'build/canary', ['${bug}']`,
      'canary.node': `process.execPath, ['-e', 'require("./build/canary.node")']`,
    };
    for (const [name, child] of Object.entries(children)) {
      const script = `child_process.spawnSync(${child}, { env: { CANARY_BUG: '${bug}' }, stdio: 'ignore' })`;
      const run = await runSanitized(sanitizer, Object.keys(children), [
        SANITIZED_NODE,
        '-e',
        script,
      ]);
      t.equal(run.status, 0, 'the parent notices nothing', { stderr: run.stderr });
      t.strictSame(run.loaded, [name]);
      t.match(run.reports, report, `${name} with bug "${bug}"`);
    }
  }
}

async function checkSuite(t: Test, sanitizer: Sanitizer, file: string): Promise<void> {
  const binaries = SUITES[file]!;
  const node = binaries.includes(ADDON) ? SANITIZED_NODE : process.execPath;
  // Tests skip themselves if any native part is missing.
  const present = new Set([...NATIVE.map(({ output }) => output), ...binaries]);
  const run = await runSanitized(
    sanitizer,
    [...present],
    [node, ...copyArguments(join(root, file))],
  );
  t.ok(run.reports === '', 'no sanitizer report', { reports: run.reports });
  t.strictSame(run.loaded, [...binaries].sort(), 'the sanitized binaries were loaded');
  const { passed, failures, skips, isComplete } = readTap(run.stdout.split('\n'));
  t.ok(run.status === 0 && isComplete && passed > 0 && failures.length === 0, 'the tests pass', {
    status: run.status,
    failures: failures.join('\n'),
    stderr: run.stderr.replace(run.reports, ''),
  });
  // The file's ordinary run already reports its allowed skips.
  for (const { reason } of skips)
    if (reason !== ALLOWED_SKIPS[file]) t.pass(`a test in ${file}`, { skip: reason || true });
}

export function sanitizerSuites(t: Test, sanitizer: Sanitizer): void {
  t.test('every native part has a suite', async (t) => {
    const covered = Object.values(SUITES).flat();
    for (const { output } of NATIVE) t.ok(covered.includes(output), output);
  });
  t.test('reports from a thread of a silent child process are detected', { skip }, (t) =>
    checkCanary(t, sanitizer),
  );
  for (const [file, binaries] of Object.entries(SUITES)) {
    // The supervisor has a single thread.
    if (sanitizer === 'thread' && binaries.includes(SHIM)) continue;
    t.test(file, { skip }, (t) => checkSuite(t, sanitizer, file));
  }
}
