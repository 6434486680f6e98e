/** Records a promise's outcome and the virtual time at which it settled. */
export class TrackedPromise<T> {
  readonly what: string
  readonly began: number
  ended: number | undefined
  value: T | undefined
  /** The rejection reason. */
  error: (Error & { code?: string }) | undefined

  constructor(what: string, promise: Promise<T>, now: () => number, told: (end: string) => void) {
    this.what = what
    this.began = now()
    promise.then(
      (value) => {
        this.ended = now()
        this.value = value
        told('resolved')
      },
      (error: Error & { code?: string }) => {
        this.ended = now()
        this.error = error
        told(error.code ?? String(error))
      }
    )
  }

  /** Virtual ms until it settled, rounded to µs to hide floating-point error. */
  get took(): number {
    return Math.round((this.ended! - this.began) * 1_000) / 1_000
  }

  get resolved(): boolean {
    return this.ended !== undefined && this.error === undefined
  }
}
