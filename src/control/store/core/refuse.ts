import { type ObjectKind, SwarmError, type SwarmErrorDetail } from '../../../model/swarm-error.ts';

export function refuse(detail: SwarmErrorDetail, message: string): SwarmError {
  return new SwarmError(detail, message);
}

export function invalid(message: string): SwarmError {
  return refuse({ code: 'SWARM_INVALID' }, message);
}

/** The object's current state forbids the command; Docker's `FailedPrecondition`. */
export function precondition(message: string): SwarmError {
  return refuse({ code: 'SWARM_PRECONDITION' }, message);
}

export function unsupported(message: string): SwarmError {
  return refuse({ code: 'SWARM_UNSUPPORTED' }, message);
}

export function exhausted(what: string, message: string): SwarmError {
  return refuse({ code: 'SWARM_EXHAUSTED', what }, message);
}

export function notFound(kind: ObjectKind, ref: string): SwarmError {
  return refuse({ code: 'SWARM_NOT_FOUND', kind, ref }, `${kind} ${ref} not found`);
}
