export {
  type AddressStatus,
  FloatingAddresses,
  type WantedAddress,
} from './io/floating-addresses.js';
