/** Exports of the message proof format. */

export * from './codec.ts'
export * from './constants.ts'
export * from './leaf.ts'
export * from './tree.ts'
