/** Without this field in an endpoint's response, the `shoal bench` of 0.9 skips most trials. */
export const PREVIOUS_ENDPOINT_FIELDS = { hasDetails: true } as const;
