/** Receiver-side backpressure: the senders and flows that one mailbox has paused. Each is resumed once. */
export class PausedSenders {
  readonly #resumes = new Map<object, Map<string, () => void>>()

  get size(): number {
    return this.#resumes.size
  }

  add(sender: object, flow: string, resume: () => void): void {
    const flows = this.#resumes.get(sender)
    if (flows === undefined) this.#resumes.set(sender, new Map([[flow, resume]]))
    else flows.set(flow, resume)
  }

  resume(): void {
    if (this.#resumes.size === 0) return
    const resumes = [...this.#resumes.values()].flatMap((flows) => [...flows.values()])
    this.#resumes.clear()
    for (const resume of resumes) resume()
  }
}
