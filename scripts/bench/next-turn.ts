/** Resolves after this event loop turn's messages are flushed, so that the next message finds the link idle. */
export const nextTurn = (): Promise<void> => new Promise(setImmediate)
