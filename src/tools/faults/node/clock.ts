const RealDate = Date;
let offsetMs = 0;

const now = () => RealDate.now() + offsetMs;

const SteppedDate = new Proxy(RealDate, {
  construct: (target, args, newTarget) =>
    Reflect.construct(target, args.length > 0 ? args : [now()], newTarget),
  get: (target, key) => (key === 'now' ? now : Reflect.get(target, key)),
});

/** Shifts the wall clock that this thread's JavaScript reads. The host's clock never changes. */
export function stepClock(ms: number): void {
  offsetMs = Math.round(ms);
  globalThis.Date = ms === 0 ? RealDate : SteppedDate;
}
