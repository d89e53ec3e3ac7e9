import t from 'tap';
import type { AgentClient } from '../../src/cli/client/agent-client.ts';
import { refusedWith } from '../../src/cli/error.ts';
import { checkRuntime } from '../../src/health/problems/node/host-problems.ts';
import { needsRuntime } from '../../src/setup/core/plan.ts';
import { checkProxyImage } from '../../src/setup/outdated.ts';

t.test('a newer Node is installed, and an older one only from a named package', async (t) => {
  for (const [running, offered, expected] of [
    ['24.9.0', '24.10.0', [true, true]],
    ['24.9.0', '24.9.1', [true, true]],
    ['24.9.0', '20.20.2', [false, true]],
    ['24.9.0', '24.9.0', [false, false]],
    [undefined, '24.9.0', [false, false]],
    ['24.9.0', undefined, [false, false]],
  ] as const)
    t.strictSame(
      [false, true].map((isNamed) => needsRuntime(running, offered, isNamed)),
      expected,
      `${running} to ${offered}`,
    );
});

t.test('an agent notes a Node past its end of life', async (t) => {
  const check = (day: string, env = {}) => checkRuntime('20.20.2', Date.parse(day), env);
  t.strictSame(check('2026-04-30'), []);
  t.match(check('2026-05-01'), [{ code: 'runtime_unsupported', text: /Node 20, .* 2026-04-30/ }]);
  t.strictSame(check('2026-05-01', { SHOAL_SUPPORTED_NODE: '20' }), []);
  t.equal(check('2026-05-01', { SHOAL_SUPPORTED_NODE: '18' }).length, 1);
  t.strictSame(check('2026-05-01', { SHOAL_LAB_NODE: 'node1' }), [], 'a lab cannot be upgraded');
});

t.test("a moved tag of the proxy's image is noted with its command", async (t) => {
  const check = (Image: string, digest?: string) => {
    const Labels = { 'shoal.http.proxy': 'true', 'shoal.http.made-with': 'default' };
    const client = {
      get: async () => [
        { Spec: { Name: 'shoal-http', Labels, TaskTemplate: { ContainerSpec: { Image } } } },
      ],
      async call(_method: string, path: string) {
        t.equal(path, '/distribution/caddy:2.11/json');
        if (digest === undefined) throw refusedWith(503, 'unreachable');
        return { Descriptor: { digest } };
      },
    };
    return checkProxyImage(client as unknown as AgentClient);
  };
  t.match(
    await check('caddy:2.11@sha256:a', 'sha256:b'),
    "'shoal service update --image caddy:2.11@sha256:b shoal-http'",
  );
  t.match(await check('caddy:2.11@sha256:a'), 'was not checked');
  for (const image of ['caddy:2.11@sha256:b', 'caddy@sha256:a', 'host'])
    t.equal(await check(image, 'sha256:b'), undefined, image);
});
