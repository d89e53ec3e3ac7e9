import { withLastLine } from '../core/command-outcome.ts';
import { runFailure } from '../run-state.ts';
import { perReplica, runCheck } from './checks.ts';
import type { CommandContext } from './retry.ts';
import { type CheckSpec, fillCommand, placeholdersOf } from './spec.ts';
import type { SuppliedVariables } from './variables.ts';

/** Runs the commands in order, each until it succeeds. @throws CliError if one does not. */
export async function runSetup(
  context: CommandContext,
  setup: readonly CheckSpec[],
  variables: SuppliedVariables,
): Promise<void> {
  const { state } = context;
  for (const spec of setup) {
    await variables.refresh(placeholdersOf(spec.command));
    const command = fillCommand(spec.command, variables.values);
    for (const one of perReplica(context, { ...spec, command })) {
      state.progress(`setup: ${one.name ?? command.text}`);
      const record = await runCheck(context, one, Infinity);
      // The run's clock has not started yet.
      state.recording.checks.push({ ...record, kind: 'setup', fromMs: 0, toMs: 0 });
      const { verdict, name, place, detail, output } = record;
      if (verdict !== 'passed')
        throw runFailure(
          `the setup command '${name}' did not succeed ${place} (${withLastLine(detail, output)}): correct it, or raise its 'within'`,
        );
    }
  }
}
