import { join } from 'node:path';
import t from 'tap';
import { MountDisks } from '../../../../src/features/volumes/storage/mount-disks.ts';
import { openNode } from '../support/switch-node.ts';

t.test('a restore neither stages nor switches below an unmounted disk', async (t) => {
  for (const kind of ['bind', 'empty'] as const) {
    const node = await openNode(t);
    const [source, path] = kind === 'bind' ? [node.bind, node.bind] : [kind, node.folderOf(kind)];
    const disk = kind === 'bind' ? node.bind : join(node.dataDir, 'host');
    await new MountDisks(node.dataDir, async () => new Set([disk])).record(source, path);
    for (const step of ['stage', 'fence'] as const)
      await t.rejects(node.step(step), /is not mounted: mount it; .* 'shoal volume pin db\.1 a'/);
    await node.checkUnchanged(kind);
  }
});

t.test("the lost disk of another replica's mount does not prevent a restore", async (t) => {
  const { dataDir, bind, step, observe } = await openNode(t);
  await new MountDisks(dataDir, async () => new Set([bind])).record('/other', bind);
  await step('fence');
  t.ok(observe().isFenced);
});
