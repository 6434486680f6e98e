/** The monitoring protocol: reports of nodes to observers, and the calls of observers. */

export * from './codec.ts'
export * from './constants.ts'
export type * from './messages.ts'
export * from './report-decoder.ts'
