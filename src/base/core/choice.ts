/** One decision and the reason for it. */
export interface Choice<T> {
  readonly chosen: T
  readonly reason: string
}
