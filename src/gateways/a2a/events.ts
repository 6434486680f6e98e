/** The card of a remote A2A agent could not be fetched or used. The node tries again every minute. */
export type A2aEvent = { kind: 'a2a-card-failed'; agent: string; message: string }
