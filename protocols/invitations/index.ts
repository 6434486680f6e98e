/** Exports of tickets, and of the protocol of a mesh's issuer. */

export * from './codec.ts'
export * from './constants.ts'
export type * from './messages.ts'
