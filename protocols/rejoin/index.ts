/** Exports of the rejoin check. */

export * from './constants.ts'
