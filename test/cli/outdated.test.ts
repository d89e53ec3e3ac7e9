/** What commands do about an agent, or a node, whose release is no longer served. */
import t from 'tap';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { isOutdatedVersion } from '../../src/previous/oldest-served.ts';
import { makeOverview } from './overviews.ts';
import { fakeAgent, shoal } from './shoal.ts';

t.test('versions are compared as numbers', async (t) => {
  for (const version of ['0.1.0', '0.6.0+1a2b3c4', '0.8.12'])
    t.ok(isOutdatedVersion(version), version);
  for (const version of ['0.9.0', '0.9.0-rc.1', '0.10.0', '1.0.0', '28.5.1', '', 'dev'])
    t.notOk(isOutdatedVersion(version), version);
});

t.test('a command refuses an outdated agent, and names the remedy', async (t) => {
  let version = '0.8.0+955b050';
  const agent = await fakeAgent(t, ({ path }) => ({
    status: 200,
    headers: { server: `Shoal/${version} (linux)` },
    body: path.includes('overview') ? makeOverview(1, 1) : [],
  }));
  const run = (line: string) => shoal(line.split(' '), { SHOAL_SOCKET: agent.socket });
  for (const line of ['status', 'status --wait', 'doctor', 'service ls', 'stack history shop'])
    t.hasStrict(
      await run(line),
      {
        code: 1,
        stdout: '',
        stderr:
          "shoal: the swarm is too old for this command: its agent runs Shoal 0.8.0: run 'shoal node upgrade'\n",
      },
      line,
    );
  t.match(await run('reload'), { code: 1, stderr: /too old.* has accepted the first request/ });
  t.strictSame(
    await new AgentClient(agent.socket).get('/nodes'),
    [],
    'an upgrade can list the nodes',
  );
  for (version of ['0.9.0+958272f', '0.10.0', '1.2.0'])
    t.match(await run('status'), { code: 0, stdout: /^Swarm is healthy/ }, version);
});

t.test('node ls says which nodes are outdated', async (t) => {
  const nodeOf = (EngineVersion: string, at: number) => ({
    ID: `id${at}`,
    Spec: { Role: 'worker', Availability: 'active' },
    Description: { Hostname: `till-${at}`, Engine: { EngineVersion } },
    Status: { State: 'down' },
  });
  let versions = ['0.10.0', '0.9.0', '0.6.0+7dee229'];
  const agent = await fakeAgent(t, ({ path }) => ({
    status: 200,
    body: path === '/info' ? { Swarm: {} } : versions.map(nodeOf),
  }));
  const list = (...flags: string[]) =>
    shoal(['node', 'ls', ...flags], { SHOAL_SOCKET: agent.socket });
  t.hasStrict(await list(), {
    code: 0,
    stderr:
      "warning: till-2 runs 0.6.0: its tasks keep running, but get no updates: run 'shoal node upgrade till-2', which restarts its tasks once\n",
  });
  t.hasStrict(await list('--json'), { code: 0, stderr: '' });
  versions = Array(8).fill('0.6.0');
  t.match(
    (await list()).stderr,
    /^(?:warning: till.*\n){5}warning: the same applies to 3 more.*\n$/,
  );
});
