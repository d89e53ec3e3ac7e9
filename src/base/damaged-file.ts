import { AgentError } from './error.ts';

/** A stored file that the node needs cannot be used. This must never be taken for a node without state. */
export class DamagedFileError extends AgentError<{
  readonly code: 'FILE_DAMAGED';
  readonly path: string;
}> {
  constructor(path: string, fault: 'damaged' | 'missing' = 'damaged') {
    super({ code: 'FILE_DAMAGED', path }, `${path} is ${fault}`);
  }
}
