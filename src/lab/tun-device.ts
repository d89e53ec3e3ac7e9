import { closeSync, openSync } from 'node:fs';
import { errorCode } from '../base/error.ts';
import { labStateError } from './state.ts';

const TUN_DEVICE = '/dev/net/tun';

/** An agent starts without access to the device, but then every attachment fails. @throws CliError LAB_STATE */
export function checkTunDevice(): void {
  try {
    closeSync(openSync(TUN_DEVICE, 'r+'));
  } catch (error) {
    const code = errorCode(error);
    const remedy =
      code === 'EACCES'
        ? `run 'sudo chmod 666 ${TUN_DEVICE}' (the default of most distributions), or run the lab as root`
        : `run 'sudo modprobe tun', or start this container with '--device ${TUN_DEVICE}'`;
    throw labStateError(
      `cannot open ${TUN_DEVICE} (${code}), which overlay networks need: ${remedy}`,
    );
  }
}
