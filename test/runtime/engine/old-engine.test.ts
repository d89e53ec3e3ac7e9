import { existsSync } from 'node:fs';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import type { ContainerSpec, Mount } from '../../../src/model/service-model.ts';
import { EngineClient } from '../../../src/runtime/engine/io/engine-client.ts';
import { handleMissingFields } from '../../../src/runtime/engine/io/old-engine.ts';
import type { RuntimeTask } from '../../../src/runtime/index.ts';
import { FakeEngine } from '../../support/fake-engine.ts';

const engine = new FakeEngine(() => ({ json: { Version: '20.10.24', ApiVersion: '1.41' } }));
await engine.start();
t.teardown(() => engine.remove());

/** Returns the task's error, or the fields of the warnings. */
async function outcome(apiVersion: string, container: Partial<ContainerSpec>): Promise<string> {
  engine.apiVersion = apiVersion;
  const client = new EngineClient(engine.socketPath);
  const warned: string[] = [];
  const log = { ...silentLogger, warn: (fields: object) => warned.push(JSON.stringify(fields)) };
  try {
    await handleMissingFields(client, { container } as RuntimeTask, log);
    return warned.join();
  } catch (error) {
    return `${(error as { code: string }).code}: ${(error as Error).message}`;
  } finally {
    client.close();
  }
}

const mounting = (mount: Partial<Mount>) => ({
  mounts: [{ type: 'bind', target: '/a', ...mount } as const],
});

t.test('an engine below the minimum gets no container', async (t) => {
  t.match(await outcome('1.40', {}), /^RUNTIME_REJECTED: .*API 1.40.*upgrade it to Docker 20.10/);
  t.equal(await outcome('1.41', {}), '');
});

t.test('a field is refused or named up to the version that has it', async (t) => {
  const cases = [
    [mounting({ volume: { subpath: 'a' } }), 45, /^RUNTIME_REJECTED: VolumeOptions.Subpath/],
    [mounting({ bind: { readOnlyForceRecursive: true } }), 44, /^RUNTIME_REJECTED: .*ForceRec/],
    [{ health: { startIntervalMs: 1 } }, 44, /^\{"field":"Healthcheck.StartInterval"/],
  ] as const;
  for (const [container, minor, wanted] of cases) {
    t.match(await outcome(`1.${minor - 1}`, container), wanted);
    for (const version of [`1.${minor}`, '1.52']) t.equal(await outcome(version, container), '');
  }
  t.equal(
    await outcome('1.41', cases[0][0]),
    "RUNTIME_REJECTED: VolumeOptions.Subpath needs Docker 26 (API 1.45), and this node's engine is 20.10.24 (API 1.41): upgrade the engine or remove the option",
  );
  const harmless = mounting({ bind: { readOnlyNonRecursive: true }, volume: { subpath: '' } });
  t.equal(await outcome('1.41', harmless), '');
});

t.test('the agent creates the source of a bind mount only for an older engine', async (t) => {
  for (const version of ['1.41', '1.42']) {
    const source = `${engine.dir}/${version}/data`;
    t.equal(await outcome(version, mounting({ source, bind: { createMountpoint: true } })), '');
    t.equal(existsSync(source), version === '1.41');
  }
  const below = mounting({ source: `${engine.socketPath}/a`, bind: { createMountpoint: true } });
  t.match(await outcome('1.41', below), /^RUNTIME_FAILED: .*cannot be created: ENOTDIR/);
});
