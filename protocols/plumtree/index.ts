/** Exports of the Plumtree protocol. */

export * from './codec.ts'
export * from './constants.ts'
export type * from './messages.ts'
