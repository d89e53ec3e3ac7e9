import { existsSync, readdirSync, readlinkSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  relinkCommand,
  removeDefaultConfig,
  removeEmptyTree,
} from '../../src/setup/install-files.ts';

t.test('the command follows a rollback only between the releases of node add', async (t) => {
  const directory = t.testdir();
  const rows = [
    ['/r/new/bin/shoal', '/r/old', '/r/old/bin/shoal'],
    ['/r/new/bin/shoal', '/home/checkout', '/r/new/bin/shoal'],
    ['/npm/bin/shoal', '/r/old', '/npm/bin/shoal'],
  ] as const;
  for (const [at, [before, root, after]] of rows.entries()) {
    const link = join(directory, String(at));
    symlinkSync(before, link);
    relinkCommand(root, link, '/r');
    t.equal(readlinkSync(link), after);
  }
});

t.test('an uninstall keeps what a user or another agent has written', async (t) => {
  const root = t.testdir({
    template: '{}',
    plain: { config: '{}' },
    edited: { config: '{"a":1}' },
    extended: { config: '{}', 'ca.pem': '' },
    idle: { proxy: {}, files: { a: {} } },
    shared: { proxy: { socket: '' }, files: {} },
  });
  for (const name of ['plain', 'edited', 'extended', 'absent'])
    removeDefaultConfig(join(root, name, 'config'), join(root, 'template'));
  for (const name of ['idle', 'shared', 'absent']) removeEmptyTree(join(root, name));
  t.strictSame(readdirSync(root).sort(), ['edited', 'extended', 'shared', 'template']);
  t.ok(existsSync(join(root, 'shared/files')));
});
