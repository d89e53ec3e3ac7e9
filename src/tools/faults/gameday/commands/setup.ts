import { withLastLine } from '../../core/command-outcome.js';
import { runFailure } from '../run-state.js';
import { perReplica, runCheck } from './checks.js';
import type { CommandContext } from './retry.js';
import { type CheckSpec, fillCommand, placeholdersOf } from './spec.js';
import type { SuppliedVariables } from './variables.js';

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
