import { runControl } from './control.ts';
import type { FleetSize, Report } from './counts.ts';
import { runMembership } from './membership.ts';
import { runRecords } from './records.ts';

export const FLEET_PARTS = {
  control: runControl,
  membership: runMembership,
  records: runRecords,
} as const;
export type FleetPart = keyof typeof FLEET_PARTS;

const write = (line: string) => process.stdout.write(`${line}\n`);
const format = (value: number) =>
  Number.isNaN(value) ? 'never' : value.toLocaleString('en-US', { maximumSignificantDigits: 3 });

/** Prints the figures of each scenario when it ends. @returns Whether all scenarios have reached their end. */
export async function fleetCampaign(
  size: FleetSize,
  parts: readonly FleetPart[],
): Promise<boolean> {
  let isComplete = true;
  const print: Report = ({ scenario, figures }) => {
    const pairs = Object.entries(figures);
    isComplete &&= !pairs.some(([, value]) => Number.isNaN(value));
    write(`  ${scenario}: ${pairs.map(([name, value]) => `${name} ${format(value)}`).join(', ')}`);
  };
  for (const part of parts) {
    write(`${part}, ${size.nodes} nodes; messages, bytes and steps are those of one node`);
    await FLEET_PARTS[part](size, print);
  }
  return isComplete;
}
