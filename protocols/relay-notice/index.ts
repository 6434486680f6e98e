/** Exports of relay notices. */

export * from './codec.ts'
export * from './constants.ts'
