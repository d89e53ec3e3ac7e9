import type { UplinkStatus } from '../../model/uplinks.ts';

export const hasReplies = (uplinks: readonly UplinkStatus[]): boolean =>
  uplinks.some(({ isActive, state }) => isActive && state === 'working');

/** Combines the results of the data process with those of `TcpWatch`, whose choice applies to the agent. */
export function combineResults(
  udp: readonly UplinkStatus[],
  tcp: readonly UplinkStatus[],
): UplinkStatus[] {
  return udp.map((own) => {
    const other = tcp.find(({ name }) => name === own.name) ?? own;
    const { isActive } = other;
    if (own.state === 'working' && other.cause === 'no_reply') return { ...other, cause: 'no_tcp' };
    const hasObstacle = own.cause !== undefined && own.cause !== 'no_reply';
    return hasReplies(udp) || hasObstacle ? { ...own, isActive } : other;
  });
}
