/** The operator's backups, which go by SFTP to a directory of the console. */
import { createCheapRepository } from '../../support/restic.ts';
import { addressOf, CONSOLE, type Store } from './names.ts';
import { Stuck } from './observations.ts';
import { CLAIM_MS, type OperationContext } from './operator.ts';
import { wipeStore } from './stores.ts';

const PASSWORD = 'secret';
const SET_UP = `cd /root
  echo 'Subsystem sftp internal-sftp' >>/etc/ssh/sshd_config; systemctl restart ssh
  ssh-keygen -q -t ed25519 -N '' -f backup-key; cat backup-key.pub >>.ssh/authorized_keys
  printf ${PASSWORD} >backup-password
  shoal backup setup sftp:root@${addressOf(CONSOLE)}:backups --password-file backup-password --ssh-key backup-key \\
    --ssh-host-key /etc/ssh/ssh_host_ed25519_key.pub --image host --schedule never`;

/**
 * Backs up the swarm under load.
 *
 * @returns The function that empties the store, and restores it.
 * @throws Stuck
 */
export async function backUp(
  { world, seen, operator }: OperationContext,
  store: Store,
): Promise<() => Promise<void>> {
  if (seen.backups.length === 0) {
    await createCheapRepository(world.pathOn(CONSOLE, '/root/backups'), PASSWORD).addNodeKey();
    await operator.must(SET_UP);
  }
  const backup = { fromMs: Date.now(), untilMs: Infinity };
  seen.backups.push(backup);
  await operator.must('shoal backup run');
  backup.untilMs = Date.now();
  return async () => {
    await wipeStore(world, seen, store);
    const restore = { store, backupMs: backup.fromMs, fromMs: Date.now(), untilMs: Infinity };
    seen.restores.push(restore);
    const { code, output } = await operator.run(`shoal backup restore ${store}_app`);
    restore.untilMs = Date.now();
    if (code !== 0) throw new Stuck(`the restore of ${store} has failed: ${output.trim()}`);
    const period = { fromMs: restore.untilMs, untilMs: restore.untilMs + CLAIM_MS };
    const claim = { source: 'backup restore', service: store, isServed: true, exceptions: [] };
    seen.claims.push({ ...claim, ...period });
  };
}
