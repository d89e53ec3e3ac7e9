/** Every kind of file and metadata that a backup promises to keep. */
import { run } from '../../../support/run.ts';

export const FILE_TOOLS = ['setfattr', 'setfacl'] as const;

const CREATE = `cd "$0"
mkdir empty private
head -c 100000 /dev/urandom >file
echo secret >private/file
echo odd >"$(printf 'line\\nbreak \\377')"
truncate -s 16M sparse; echo end >>sparse
ln file hardlink; ln -s missing symlink
mkfifo fifo; mknod character c 1 3; mknod block b 7 0
chown -hR 999:4000000000 file private symlink fifo
chmod 6750 file; chmod 0 private/file; chmod 1700 private
setfacl -m u:5:r file; setfacl -d -m g:6:rx empty
setfattr -n security.capability -v 0x0100000200200000000000000000000000000000 file
for name in user.note trusted.note security.NTACL; do setfattr -n $name -v 0x0400ff file private; done
touch -h -d '2001-02-03 04:05:06.789' *`;

const DESCRIBE = `cd "$0"; export LC_ALL=C
stat -c '%N %F %a %u:%g %h %t,%T %y' * */*
getfattr -h -d -m - -e hex * */*
find . -type f -exec sha256sum {} + | sort`;

export const createFileKinds = (directory: string) => run('sh', '-ec', CREATE, directory);

export const describeTree = (directory: string) =>
  run('sh', '-ec', DESCRIBE, directory).split('\n');
