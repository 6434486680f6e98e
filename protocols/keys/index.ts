/** Exports of the agent key protocol. */

export * from './codec.ts'
export * from './constants.ts'
export type * from './messages.ts'
export * from './signed.ts'
