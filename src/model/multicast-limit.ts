/** The driver option of a network that limits the broadcast and multicast UDP which each node sends into it. */
export const MULTICAST_OPTION = 'shoal.multicast-mbit';
export const MULTICAST_MBIT_MAX = 10_000;
/** The default allows more than 2,000 frames a second, also with an MTU of 9,000 bytes. */
export const MULTICAST_MBIT_DEFAULT = 150;

/** Returns the limit in Mbit/s, or `undefined` if the option is absent or invalid. */
export function parseMulticastMbit(text: string | undefined): number | undefined {
  const mbit = /^[1-9]\d{0,4}$/.test(text ?? '') ? Number(text) : Number.NaN;
  return mbit <= MULTICAST_MBIT_MAX ? mbit : undefined;
}
