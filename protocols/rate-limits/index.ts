/** Exports of the shared rate limit protocol. */

export * from './codec.ts'
export * from './constants.ts'
export type * from './messages.ts'
