import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import {
  findCgroupSettings,
  parseCgroupKeys,
} from '../../../src/data-process/systemd/unit-settings.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const SYSTEMD = '/lib/systemd/systemd';
const PACKAGED = readFileSync(join(packageRoot(), 'packaging/shoal.service'), 'utf8');

t.test('settings that the installed systemd knows', { skip: skipUnless(SYSTEMD) }, async (t) => {
  const keys = parseCgroupKeys(String(execFileSync(SYSTEMD, ['--dump-configuration-items'])));
  const find = (...dropIns: string[]) =>
    findCgroupSettings(
      'shoal.service',
      [PACKAGED, ...dropIns.map((lines) => `[Service]\n${lines}`)],
      keys,
    );

  const limits = `CPUWeight=5000 CPUWeight=idle CPUShares=2 CPUQuota=50% AllowedCPUs=0 AllowedMemoryNodes=0 MemoryMin=1M
    MemoryLow=infinity MemoryHigh=1G MemoryMax=256M MemoryLimit=1G MemorySwapMax=0 TasksMax=99 TasksMax= IOWeight=10
    IPAddressDeny=any IPAccounting=yes IPEgressFilterPath=/sys/fs/bpf/x DeviceAllow=/dev/null DevicePolicy=closed
    SocketBindDeny=ipv4 SocketBindDeny=ipv6 BPFProgram=connect4:/sys/fs/bpf/x RestrictFileSystems=ext4
    PrivateDevices=yes`;
  for (const line of limits.split(/\s+/)) t.strictSame(find(line), [line.split('=')[0]], line);
  for (const lines of ['  MemoryMax = 1G\r', 'MemoryMax=\\\n# why\n 1G', '# why \\\nMemoryMax=1G'])
    t.strictSame(find(lines), ['MemoryMax'], JSON.stringify(lines));

  for (const dropIns of [
    [],
    ['EnvironmentFile=/etc/shoal/proxy.env\nNoNewPrivileges=yes\nLimitNOFILE=4096\nNice=-5'],
    ['Slice=edge.slice\nMemoryAccounting=yes\nManagedOOMMemoryPressure=kill'],
    ['PrivateDevices=no\nIPAccounting=false'],
    ['#MemoryMax=1G\n; CPUQuota=5%'],
    ['Environment=A=1 \\\n MemoryMax=1G'],
    ['[Unit]\nMemoryMax=1G'],
    ['MemoryMax=1G\nCPUQuota=5%', 'MemoryMax=infinity\nCPUQuota='],
  ])
    t.strictSame(find(...dropIns), [], JSON.stringify(dropIns));

  t.strictSame(findCgroupSettings('system.slice', [], keys), []);
  t.strictSame(findCgroupSettings('a.slice', ['[Slice]\nAllowedCPUs=0'], keys), ['AllowedCPUs']);
  t.strictSame(findCgroupSettings('shoal.service', ['[Service]'], keys), ['TasksMax']);
});

t.test('a setting of a future systemd counts', async (t) => {
  const keys = parseCgroupKeys('[Slice]\nGPUMax=LIMIT\n\n[Scope]\nKillMode=KILLMODE\n');
  const files = [PACKAGED, '[Service]\nGPUMax=1'];
  t.strictSame(findCgroupSettings('shoal.service', files, keys), ['GPUMax']);
  t.throws(() => parseCgroupKeys('another format'), /lists no settings/);
});
