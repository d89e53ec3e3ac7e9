// The dependencies of tests that imports do not show, for `npm test -- --changed`.
// A key is the start of a changed path. A value lists test files without `.test.ts`. In both, `*` matches anything.
import { join } from 'node:path';

/** Labs run the whole product, so imports cannot tell which ones matter. Names are relative to `test/e2e`. */
const LABS = {
  'bin/': 'readme cli pipes',
  'bench/': 'bench',
  'install.sh': 'first-stack',
  'packaging/': 'package systemd',
  'packaging/gameday/': 'faults',
  'packaging/monitoring/': 'monitoring',
  'packaging/routing/': 'floating-routed',
  'scripts/package': 'package systemd',
  'scripts/noise-': 'partition',
  'scripts/releases.mjs': 'upgrade',
  'scripts/run.mjs': 'readme',
  'src/main.ts': 'readme cli',
  'src/commands.ts': 'readme cli',
  'src/tools/node.ts': 'faults monitoring',
  'src/run-': 'readme cli agent-service',
  'src/agent/': 'readme restart',
  'src/agent/api/': 'cli engine',
  'src/agent/host/': 'agent-service doctor-host engine-troubles reboot',
  'src/agent/network/': 'attach link-repair names segment',
  'src/agent/peers/': 'task-commands rounds',
  'src/agent/swarm/':
    'managers partition damaged-files removed-node encrypted-network ../compatibility/stored-data',
  'src/agent/tasks/': 'tasks checks ready docker-socket engine-nodes',
  'src/api/': 'api-tls conformance services roles viewer record ../compatibility/surface',
  'src/base/': 'readme tasks budgets',
  'src/cli/': 'readme cli pipes ../compatibility/surface',
  'src/cli/client/': 'remote',
  'src/cli/compose/': 'stack',
  'src/cli/port-forward/': 'task-commands',
  'src/cli/remote/': 'remote',
  'src/cli/run/': 'attach',
  'src/cli/service/': 'services task-commands',
  'src/cli/stack/': 'stack releases tutorial',
  'src/control/': 'managers managers-quorum',
  'src/control/dispatch/': 'tasks managers-dead chaos-hiccups',
  'src/control/identity/': 'managers-root removed-node api-tls',
  'src/control/manager/': 'managers-*',
  'src/control/orchestrate/': 'services ready crash-loop',
  'src/control/raft/':
    'chaos managers-force managers-lock managers-snapshot ../compatibility/stored-data',
  'src/control/store/': 'services managers-snapshot ../compatibility/stored-data',
  'src/control/wire/': 'upgrade',
  'src/data-process/': 'handover restart ingress lanes',
  'src/dataplane/': 'data-paths encrypted-network',
  'src/dataplane/host/': 'first-packets link-repair doctor-firewall ../hosts/hosts',
  'src/dataplane/inspect/': 'trace-capture',
  'src/dataplane/io/': 'attach source-address',
  'src/dataplane/kernel/': 'kernel-* programs first-packets policy-flows',
  'src/dataplane/names/': 'names engine-names',
  'src/dataplane/native/': 'lanes robustness ingress executors',
  'src/dataplane/overlay/': 'interop segment robustness',
  'src/dataplane/paths/': 'paths* sites',
  'src/dataplane/services/': 'ingress executors kernel-flows lossless vip-outliers checks',
  'src/dataplane/wire/': 'interop robustness',
  'src/features/': 'readme',
  'src/features/devices/': 'devices',
  'src/features/floating/': 'floating*',
  'src/features/https/': 'http* certificates',
  'src/features/images/': 'image* build*',
  'src/features/jobs/': 'schedules',
  'src/features/policy/': 'policy* flows',
  'src/features/volumes/': 'volumes*',
  'src/gossip/': 'partition rounds restart site',
  'src/model/': 'services ../compatibility/surface',
  'src/runtime/': 'tasks checks crash-loop',
  'src/runtime/engine/': 'engine* ../engines/*',
  'src/runtime/host/': 'task-commands small-host',
  'src/tools/bench/': 'bench',
  'src/tools/classic/': 'conformance',
  'src/tools/faults/': 'faults service-faults compose-scenario',
  'src/tools/health/': 'doctor* problems trace-capture',
  'src/tools/import/': 'import',
  'docs/lab.md': '../tools/lab/guide-*',
  'examples/': '../tools/lab/guide-* ../apps/*',
  'src/tools/lab/': 'readme lab* interrupted ../tools/lab/*',
  'src/tools/metrics/': 'monitoring',
  'src/tools/page/': 'page*',
  'src/tools/setup/': 'setup* first-stack',
};

/** Tests that scan directories or load compiled code. Names are relative to `test`. */
const OTHERS = {
  '*.md': 'docs examples cli/compose/manual',
  '*.c': 'c-style',
  '*.h': 'c-style',
  '.github/': 'scripts/release',
  'docs/': 'docs references/* scripts/site',
  'docs/adr/': 'tidy',
  'examples/': 'examples',
  'packaging/': 'docs examples cli/completion',
  'packaging/gameday/': 'tools/faults/gameday',
  'scripts/test.mjs': 'scripts/changed',
  'scripts/test-release.mjs': 'scripts/release-progress',
  'src/*.ts': 'tidy docs linear-time sentences',
  'src/dataplane/kernel/bpf/': 'dataplane/kernel/* dataplane/services/kernel/*',
  'src/dataplane/native/': '*native* dataplane/io/lanes dataplane/services/proxy/io/* sanitizers/*',
  'src/dataplane/paths/bpf/': 'dataplane/paths/*',
  'src/runtime/host/native/': 'runtime/host/* conformance/host-runtime sanitizers/address-*',
  'src/runtime/host/io/portable-shim': 'conformance/host-runtime-portable',
  'src/tools/bench/native/': 'tools/bench/* sanitizers/address-*',
  'src/tools/faults/bpf/': 'tools/faults/*',
  'src/tools/page/browser/': 'tools/page/*',
  'test/apps/': 'apps/*',
  'test/compatibility/': 'compatibility/*',
  'test/sanitizers/fuzz/': 'sanitizers/parsers',
};

/** Every test depends on these files. */
export const GLOBAL_INPUTS =
  /^(package(-lock)?\.json|tsconfig.*|scripts\/(setup\.mjs|setup\/.*|tools?(-paths)?\.mjs|test-loader\/.*))$/;

/** @param {string} glob */
const toPattern = (glob) => glob.replaceAll('.', '\\.').replaceAll('*', '.*');

/** @param {Record<string, string>} table @param {string} directory */
const compile = (table, directory) =>
  Object.entries(table).flatMap(([start, names]) =>
    names.split(' ').map((name) => ({
      // A README in a source directory is not part of that directory's code.
      changed: new RegExp(
        `^${/^(src|bench)/.test(start) ? '(?!.*\\.md$)' : ''}${toPattern(start)}`,
      ),
      test: new RegExp(`^${toPattern(join(directory, `${name}.test.ts`))}$`),
    })),
  );

export const RELEVANCE = [...compile(LABS, 'test/e2e'), ...compile(OTHERS, 'test')];
