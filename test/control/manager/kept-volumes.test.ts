import t from 'tap';
import { KeptVolumeIndex } from '../../../src/control/manager/kept-volumes.ts';
import { pinnedSpec, TestStore } from '../store/core/test-store.ts';
import { nodeId } from '../support.ts';

function onEngine(name: string, mounts: string) {
  const spec = pinnedSpec(name, mounts);
  return {
    ...spec,
    task: { ...spec.task, container: { ...spec.task.container, image: 'postgres' } },
  };
}

t.test(
  'a node keeps the volumes on which the pinned replicas of existing services have run',
  async (t) => {
    const store = new TestStore();
    const index = new KeptVolumeIndex(store.state);
    const expect = (why: string, kept: string[], outdated: number[]) => {
      t.strictSame(index.update(store.last.changes), outdated.map(nodeId), why);
      t.strictSame(index.of(nodeId(1)), kept, why);
      t.strictSame(new KeptVolumeIndex(store.state).of(nodeId(1)), kept, 'a new manager agrees');
      t.strictSame(index.of(nodeId(2)), []);
    };
    store.create(pinnedSpec('host', 'files:/d'));
    store.runTask('host', 1, 1, 'running');
    expect('no engine prunes the volumes of host tasks', [], []);
    const spec = onEngine('db', 'data:/d /srv:/s');
    store.create(spec);
    const id = store.addTask('db', 1, 1);
    expect('the volume may not exist yet', [], []);
    store.report(id, 'running');
    expect('it runs', ['data'], [1]);
    store.report(id, 'shutdown');
    store.update({ ...spec, mode: { kind: 'replicated', replicas: 0 } });
    expect('it is stopped', ['data'], []);
    store.remove('db');
    expect('it is removed', [], [1]);
    store.create({ ...spec, mode: { kind: 'replicated', replicas: 0 } });
    expect('it is created again', ['data'], [1]);
    store.setPin('db', 1);
    t.strictSame(index.update(undefined), [nodeId(1)], 'a snapshot lacks the pin');
    t.strictSame(index.of(nodeId(1)), []);
  },
);
