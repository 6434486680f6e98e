/** Exports of the gossip protocol. */

export * from './codec.ts'
export * from './constants.ts'
export { decodeChanges, encodeChanges } from './map-codec.ts'
export type * from './messages.ts'
export * from './packet.ts'
