/** Exports of the multi-hop relay protocol. */

export * from './codec.ts'
export * from './constants.ts'
