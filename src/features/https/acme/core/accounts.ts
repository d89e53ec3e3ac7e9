/** Keeps track of the swarm's accounts. An issuer reuses an account's validations, so a replaced key must lose its accounts. */
import type { AcmeAccount, HeldAccount } from '../../../../control/wire/certificate-model.ts';
import type { AcmeSettings } from './settings.ts';

/** Only as many issuers, or issuers that never confirm, can fill the list. The oldest account then leaves it. */
const HELD_MAX = 16;

export interface AccountView {
  readonly settings: AcmeSettings;
  readonly account: AcmeAccount | undefined;
}

export const isSameAccount = (a: HeldAccount, b: HeldAccount) =>
  a.keyPem === b.keyPem && a.directory === b.directory;

/** Returns the held accounts with that of the registration. The list is the same object if it has that already. */
export function holdRegistration({ account, settings }: AccountView): AcmeAccount['held'] {
  if (account?.registration === undefined) return account?.held;
  const { keyPem, registration, held = [] } = account;
  const { directory, url } = registration;
  const rootPem = directory === settings.directory && settings.rootPem;
  const own = { keyPem, directory, url, ...(rootPem && { rootPem }) };
  if (held.some((one) => isSameAccount(one, own) && one.url === url)) return held;
  return [...held.filter((one) => !isSameAccount(one, own)), own].slice(-HELD_MAX);
}

/** Returns the account with a new key, which retires all held accounts. */
export function replaceKey(
  view: AccountView,
  key: Pick<AcmeAccount, 'keyPem' | 'thumbprint'>,
): AcmeAccount {
  const [held, failure] = [holdRegistration(view), view.account?.failure];
  return { ...key, ...(failure && { failure }), ...(held && { held }) };
}

/** Returns the accounts that the leader must deactivate. */
export const listRetired = (account: AcmeAccount | undefined): HeldAccount[] =>
  account?.held?.filter(({ keyPem }) => keyPem !== account.keyPem) ?? [];
