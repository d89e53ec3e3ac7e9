import { existsSync, mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { cannotRunSshHosts } from '../e2e/support/ssh-hosts.ts';
import { countOf, namesOf, readOptions, refuse } from '../support/command-line.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { requireRoot } from '../support/require-tools.ts';
import { Results, seedsOf } from './cases.ts';
import { FAULT_NAMES } from './shops/faults.ts';
import { LAYOUTS, SERVICE_NAMES } from './shops/names.ts';
import { MINIO, POSTGRES_BIN } from './shops/office.ts';
import { OPERATION_NAMES } from './shops/operations.ts';
import { planLayout, planSteps, SCENE_COUNT } from './shops/plan.ts';
import { runShops } from './shops/run.ts';
import { formatStep, parseStep, type Step } from './shops/step.ts';

const HELP = `npm run chaos -- life --world shops: releases to shops behind slow and failing links

The managers cloud1 to cloud3 run etcd, MinIO and PostgreSQL under write load. Two shops are behind NAT and 1 Mbit/s:
berlin has the nodes berlin1 and berlin2, with fibre and LTE, and paris has paris1. Clients at each site call its
services twice a second. Tasks on berlin's nodes also call each other.

  --seed N        chooses the steps (default 1); FIRST-LAST runs several in turn
  --layout NAME   berlin's nodes share a lan, or are in two vlans of its router (default: vlans for odd seeds)
  --length N      steps of each seed (default ${SCENE_COUNT})
  --steps 'A B'   runs these steps instead, such as 'release+cut-link,service=ledger,change=image,when=download'
  --plan          prints the steps without running them
  --build DIR     tests the Shoal of another built checkout
  --keep-going    goes on after a step with findings
  --logs DIR      gets a directory for each seed, with its commands and answers, and after a failure the nodes' journals
  --verbose       prints each event
  --json          prints the results as JSON

A step is OPERATION[+FAULT...][,SETTING=VALUE...]. These are the defaults:

  service=till      the service that is released or restored: ${SERVICE_NAMES.join(', ')}
  change=settings   or image: the nodes have to download a layer; or secret: postgres and its client get a new password
  broken=nowhere    where the version crashes: everywhere, or a site
  crash=at-start    or late: it serves until its update has succeeded; needs a canary
  canary=none       the shop that gets a release of the fleet till first
  action=rollback   the failure action, or pause
  victim=paris1     the node of the faults, other than cloud1; a link fails for its whole site.
                    With when=end, spared is a node that still runs the previous version
  when=start        the faults begin at the start or end of the operation, before it, or when the victim's site begins
                    its download or switch
  after=0           seconds from that moment to the faults
  for=30            seconds that the faults last; with when=before, at most until the operation has ended
  apart=0           the faults end in the order in which they began, this many seconds apart; 0: in the opposite order

Operations: ${OPERATION_NAMES.join(', ')}
Faults: ${FAULT_NAMES.join(', ')}

reboot and kill-... are single events. days-off and month-off also step all clocks. modem-first and lan-first cut the
power of a whole site, and its agents then start before the other interface has an address.

drain-two also drains a second manager, whose members must stay. year-... step the clocks of all running agents, and
wrong-clock sets the victim's a year back; their end corrects them. roles-off demotes and promotes a manager, or the
reverse for a worker, while it is off. leader-on-backup drops connections to the leader's control port.

Exit code 1: a checker has found something; 2: wrong arguments or a missing tool; 130: a signal.
`;

const OPTIONS = {
  world: { type: 'string', default: 'shops' },
  seed: { type: 'string', default: '1' },
  layout: { type: 'string' },
  length: { type: 'string', default: `${SCENE_COUNT}` },
  steps: { type: 'string' },
  plan: { type: 'boolean', default: false },
  build: { type: 'string' },
  'keep-going': { type: 'boolean', default: false },
  logs: { type: 'string' },
  verbose: { type: 'boolean', default: false },
  json: { type: 'boolean', default: false },
} as const;

function readSteps(text: string): Step[] {
  try {
    return text.trim().split(/\s+/).map(parseStep);
  } catch (error) {
    return refuse((error as Error).message);
  }
}

function checkPrerequisites(build: string): void {
  requireRoot();
  if (!existsSync(join(build, 'dist/main.js'))) refuse(`--build ${build} is not a built checkout`);
  const tools = [
    'cc',
    'docker-registry',
    'etcd',
    'etcdctl',
    'nft',
    'openssl',
    'script',
    'tc',
    'curl',
    'restic',
    MINIO,
    `${POSTGRES_BIN}/postgres`,
  ];
  const lack = cannotRunSshHosts || skipUnless('engine', ...tools);
  if (lack) refuse(`${lack}: run 'npm run test:tools'`);
}

const formatSteps = (steps: readonly Step[]) => steps.map(formatStep).join(' ');

export async function shops(args: string[]): Promise<void> {
  const flags = readOptions(HELP, OPTIONS, args);
  namesOf('world', flags.world, ['shops']);
  if (flags.layout !== undefined) namesOf('layout', flags.layout, LAYOUTS);
  const { firstSeed, lastSeed } = seedsOf(flags.seed);
  const length = countOf('length', flags.length);
  const given = flags.steps === undefined ? undefined : readSteps(flags.steps);
  const build = resolve(flags.build ?? packageRoot());
  if (!flags.plan) checkPrerequisites(build);
  const results = new Results(flags.json);
  for (let seed = firstSeed; seed <= lastSeed; seed++) {
    const plan = given ?? planSteps(seed, length);
    const layout = LAYOUTS.find((one) => one === flags.layout) ?? planLayout(seed);
    const name = `seed ${seed}, ${layout}`;
    if (flags.plan) {
      results.add({ name, isGood: true, text: ['', ...plan.map(formatStep)].join('\n       ') });
      continue;
    }
    const logs = flags.logs && join(flags.logs, `shops-${seed}-${process.pid}`);
    if (logs) mkdirSync(logs, { recursive: true });
    const options = {
      build,
      layout,
      logs,
      isVerbose: flags.verbose,
      keepsGoing: flags['keep-going'],
    };
    const { findings, steps, requests, failed } = await runShops(plan, options);
    const isGood = findings.length === 0;
    const lines = [
      `${steps.length} steps, ${requests} requests, ${failed} failed${isGood ? ' with a cause' : ''}`,
      ...findings.map(({ checker, text }) => `${checker}: ${text}`),
    ];
    if (!isGood)
      lines.push(
        `to repeat: npm run chaos -- life --world shops --layout ${layout} --steps '${formatSteps(steps)}'`,
      );
    results.add({ name, isGood, text: lines.join('\n       '), findings });
  }
  results.finish();
}
