/** One decision reported by `node.explain()`, with its reason. */
export interface Choice<T> {
  readonly chosen: T
  readonly reason: string
}
