import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { planLab, writeState } from '../../src/lab/state.ts';
import { run } from '../e2e/support/process.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { fakeAgent, root, scratch } from './shoal.ts';

const SHAPE = { wire: 'bridge', wireOffloads: 'on', mtuBytes: 1500, ipv6: false } as const;
const CONNECT = 'eval "$(shoal lab env --dir "$LAB")"';
const DISCONNECT = 'eval "$(shoal lab env --unset)"';

/** A shell whose `SHOAL_HOST` is a real swarm, beside the state of a lab. Both agents are fakes. */
async function setUp(t: Test) {
  const open = () => fakeAgent(t, () => ({ status: 200, body: [] }));
  const [real, lab] = [await open(), await open()];
  const home = scratch(t);
  writeFileSync(join(home, 'ssh'), '#!/bin/sh\nexit 255\n', { mode: 0o755 });
  const dir = join(home, "it's a $lab");
  const state = planLab(dir, 'shl-none', undefined, 2, SHAPE);
  const nodes = state.nodes.map((node, at) => (at === 0 ? { ...node, socket: lab.socket } : node));
  writeState(dir, { ...state, nodes });
  const env = {
    LAB: dir,
    HOME: home,
    XDG_CONFIG_HOME: home,
    PATH: `${home}:${join(root, 'bin')}:${process.env['PATH']}`,
    SHOAL_HOST: `unix://${real.socket}`,
    DOCKER_CONTEXT: "it's prod",
    REAL: `unix://${real.socket}`,
  };
  const sh = async (script: string, shell = ['sh']) => {
    const finished = await run([...shell, '-c', script], { env, timeoutMs: 120_000 });
    const reached = Object.entries({ real, lab }).flatMap(([name, { calls }]) =>
      calls.splice(0).length > 0 ? name : [],
    );
    return { ...finished, reached };
  };
  return { sh, dir };
}

for (const shell of ['sh', 'zsh', 'fish'])
  t.test(
    `${shell} connects, switches nodes and is restored`,
    { skip: skipUnless(shell) },
    async (t) => {
      const { sh, dir } = await setUp(t);
      const list = "env | grep -E '^(SHOAL|DOCKER)' | sort; echo '=='";
      const { stdout, stderr } = await sh(
        `${list}; ${CONNECT}; eval "$(shoal lab env node2)"
      echo "$SHOAL_LAB_NODE,$SHOAL_LAB_DIR,$SHOAL_HOST,$DOCKER_CONTEXT=="; ${DISCONNECT}; ${list}`,
        [shell],
      );
      const [before, during, after] = stdout.split('==\n');
      t.equal(stderr, '');
      t.equal(during, `node2,${dir},,`);
      t.equal(after, before);
    },
  );

t.test('an interactive prompt is marked once', async (t) => {
  const { sh } = await setUp(t);
  const script = `PS1='> '; ${CONNECT}; ${CONNECT}; echo "$PS1"; ${DISCONNECT}; echo "$PS1"`;
  t.equal((await sh(script, ['setsid', '-w', 'sh', '-i'])).stdout, '(lab) > \n> \n');
});

t.test('with a node, env prints only exports and selects no lab', async (t) => {
  const { sh } = await setUp(t);
  const { stdout } = await sh('shoal lab env node1 --dir "$LAB"');
  t.match(stdout, /^(export \w+=.+\n)+$/);
  t.notMatch(stdout, /SHOAL_LAB_DIR/);
});

t.test('no command silently goes to the wrong swarm', async (t) => {
  const { sh } = await setUp(t);
  const cases = [
    [`${CONNECT}; shoal secret ls`, ['lab'], /^note: using node1 of the lab\n$/],
    [`${CONNECT}; SHOAL_HOST=$REAL shoal secret ls`, ['lab'], /^warning: .* ignoring SHOAL_HOST/],
    [`${CONNECT}; DOCKER_HOST=$REAL shoal secret ls`, ['lab'], /^warning: .* ignoring DOCKER_HOST/],
    [`${CONNECT}; shoal -H $REAL secret ls`, ['real'], /^$/],
    [`${CONNECT}; ${DISCONNECT}; shoal secret ls`, ['real'], /^$/],
    [`${CONNECT}; shoal node add root@real`, [], /is for real hosts.*--unset/],
    ['eval $(shoal lab env --dir "$LAB") && shoal secret ls', ['lab'], /^note: /],
    [`${CONNECT}; eval $(shoal lab env --unset) && shoal secret ls`, ['real'], /^$/],
    ['eval $(shoal lab env node9 --dir "$LAB") || shoal secret ls', [], /unknown node.*is down/s],
    [`LAB=$LAB-typo; ${CONNECT} || shoal secret ls`, [], /no lab in .*lab node that is down/s],
  ] as const;
  for (const [script, swarms, message] of cases) {
    const { reached, stderr } = await sh(script);
    t.strictSame(reached, swarms, script);
    t.match(stderr, message, script);
  }
});
