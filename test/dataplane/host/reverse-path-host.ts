/** Prints for IPv4 and IPv6 whether the firewall of this network namespace checks the reverse path of replies. */
import { checksPathOfReplies } from '../../../src/dataplane/host/index.ts';

process.stdout.write(JSON.stringify(await Promise.all([false, true].map(checksPathOfReplies))));
