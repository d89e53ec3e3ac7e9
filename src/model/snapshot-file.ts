/** Size limit of a snapshot file, which the agent and the CLI hold in memory. */
export const SNAPSHOT_FILE_BYTES_MAX = 1 << 30;

/** The first word of the encrypted snapshot in a backup. */
export const ENCRYPTED_SNAPSHOT = 'shoal-encrypted-snapshot';
