/** Exports of the large-messages extension of Noise. */

export * from './constants.ts'
