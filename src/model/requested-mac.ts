/** Returns why an attachment cannot have this MAC, which must be in lower case. */
export function findMacProblem(mac: string): string | undefined {
  if (!/^[0-9a-f][02468ace](?::[0-9a-f]{2}){5}$/.test(mac) || mac === '00:00:00:00:00:00')
    return 'give a unicast MAC address, such as 52:54:00:12:34:56';
  if (mac.startsWith('02:42:') || mac.startsWith('02:53:'))
    return 'MAC addresses that start with 02:42 or 02:53 are reserved: choose another';
  return undefined;
}
