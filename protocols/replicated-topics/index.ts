export * from './call-codec.ts'
export * from './command-codec.ts'
export * from './constants.ts'
export type * from './messages.ts'
