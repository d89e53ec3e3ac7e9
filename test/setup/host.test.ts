import t, { type Test } from 'tap';
import { SshConnection } from '../../src/cli/client/ssh.ts';
import { CliError, refusedWith } from '../../src/cli/error.ts';
import { Host } from '../../src/setup/host.ts';
import { BEGIN } from '../../src/setup/scripts.ts';

const SWARM = {
  inactive: { LocalNodeState: 'inactive' },
  joining: { LocalNodeState: 'pending', Error: 'no manager answers' },
  active: { LocalNodeState: 'active' },
};
const REFUSAL = refusedWith(503, 'the join timed out');
const REPORTED_REFUSAL = { code: 'CLI_TOOL_FAILED', message: /^web1: the join timed out$/ };

/** Gives up after three looks. */
const rollout = {
  async waitFor(look: () => Promise<string | undefined>) {
    return (await look()) && (await look()) && (await look());
  },
};

/** Joins a host whose agent answers the request with `error`, and then reports `states` in turn, repeating the last. */
async function join(t: Test, error: Error, ...states: (keyof typeof SWARM)[]): Promise<Host> {
  const login = async () => ({ code: 0, stdout: BEGIN, stderr: '' });
  const { restore } = t.capture(SshConnection.prototype, 'run', login);
  const host = await Host.survey({ user: undefined, host: 'web1', port: undefined }, {}).finally(
    restore,
  );
  const reports = ['inactive' as const, ...states].map((state) => ({ Swarm: SWARM[state] }));
  t.capture(host.client, 'get', async () => (reports.length > 1 ? reports.shift() : reports[0]));
  t.capture(host.client, 'call', () => Promise.reject(error));
  await host.enterSwarm('join', {}, rollout);
  return host;
}

t.test("a refused join is reported with the host's name", async (t) => {
  await t.rejects(join(t, REFUSAL, 'inactive'), REPORTED_REFUSAL);
});

t.test('a join that the agent continues after its refusal is awaited', async (t) => {
  const host = await join(t, REFUSAL, 'joining', 'joining', 'active');
  t.equal(host.agent?.state, 'active');
  await t.rejects(join(t, REFUSAL, 'joining'), REPORTED_REFUSAL, 'until the time limit');
});

t.test('any other error of a join is passed on unchanged', async (t) => {
  const errors = [
    new CliError({ code: 'CLI_UNFINISHED' }, 'interrupted'),
    Object.assign(new Error('not from the client'), { code: 'CLI_REFUSED' }),
  ];
  for (const error of errors)
    t.equal(await join(t, error, 'active').catch((thrown) => thrown), error, error.message);
});
