export type A2aEvent =
  /** The card of a remote A2A agent could not be fetched or used. The node tries again every minute. */
  | { kind: 'a2a-card-failed'; agent: string; message: string }
  /** A message had too much metadata for `extensions.a2arequest`. Its handler was called without these fields. */
  | { kind: 'a2a-fields-omitted'; agent: string; task: string; fields: string }
