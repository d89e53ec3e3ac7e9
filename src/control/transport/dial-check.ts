import { ALPN_CA } from '../wire/protocol.ts';
import { type ConnectOptions, connectTls } from './connect.ts';
import { ManagerExpired } from './verify-manager.ts';

/**
 * Resolves to whether a manager responds at an address. One whose certificate has expired by this node's clock does:
 * that is a fault of a clock, and says nothing about the network.
 */
export async function canDialManager(options: Omit<ConnectOptions, 'alpn'>): Promise<boolean> {
  try {
    (await connectTls({ ...options, alpn: ALPN_CA })).destroy();
    return true;
  } catch (error) {
    return error instanceof ManagerExpired;
  }
}
