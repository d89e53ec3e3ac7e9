import { ControlError } from '../../core/control-error.ts';

export const tooNew = (file: string, schema: number, message: string): ControlError =>
  new ControlError({ code: 'CONTROL_STORE_SCHEMA', file, schema }, message);

export const corrupt = (file: string, offsetBytes: number, message: string): ControlError =>
  new ControlError({ code: 'CONTROL_STORE_CORRUPT', file, offsetBytes }, message);
