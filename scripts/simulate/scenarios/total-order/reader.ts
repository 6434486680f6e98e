import type { MeshError, Message, Subscription } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Ledger } from './ledger.ts'

/** A subscriber that checks that each topic's sequence has only reported gaps. */
export class Reader {
  readonly name: string
  readonly lives: () => boolean
  #ready = false
  readonly #sim: SimulationRun
  readonly #ledger: Ledger
  /** For each topic, the first number received and the last number received or reported missing. */
  readonly #first = new Map<string, number>()
  readonly #last = new Map<string, number>()

  constructor(sim: SimulationRun, ledger: Ledger, name: string, subscription: Subscription, lives: () => boolean) {
    this.#sim = sim
    this.#ledger = ledger
    this.name = name
    this.lives = lives
    subscription.ready.then(
      () => {
        this.#ready = true
      },
      () => {}
    )
    void this.#read(subscription)
  }

  /** Once true, no later publication is missed. */
  get ready(): boolean {
    return this.#ready
  }

  last(topic: string): number {
    return this.#last.get(topic) ?? 0
  }

  /** Whether the number was received or reported missing. */
  knows(topic: string, number: number): boolean {
    return number >= (this.#first.get(topic) ?? Number.POSITIVE_INFINITY) && number <= this.last(topic)
  }

  async #read(subscription: Subscription): Promise<void> {
    try {
      for await (const message of subscription) {
        if (this.lives()) this.#hear(message)
      }
    } catch (error) {
      const { code, details } = error as MeshError
      if (code !== 'ERR_GAP') return
      this.#missed(details as { topic: string; from: number | undefined; to: number })
      await this.#read(subscription)
    }
  }

  #hear({ routing, extensions, data }: Message): void {
    const topic = routing!.topic!
    const number = Number(extensions!['sequence'])
    this.#ledger.heard(topic, number, String(data), true)
    const last = this.#last.get(topic)
    const story = { reader: this.name, topic, number, last }
    this.#sim.must(last === undefined || number === last + 1, 'numbers are consecutive', story)
    if (last === undefined) this.#first.set(topic, number)
    this.#last.set(topic, number)
  }

  #missed({ topic, from, to }: { topic: string; from: number | undefined; to: number }): void {
    const last = this.#last.get(topic)
    const story = { reader: this.name, topic, from, to, last }
    this.#sim.must(
      from === undefined || last === undefined || from === last + 1,
      'a gap report names exactly the missing numbers',
      story
    )
    if (last === undefined) this.#first.set(topic, from ?? 1)
    this.#last.set(topic, to)
  }
}
