import assert from 'node:assert/strict'
import type { Client, Part } from './client.ts'
import { answerTo } from './model.ts'

const USERS = 4
const TURNS = 3

/** Users who hold conversations and check every reply. */
export class Load {
  /** The number of turns that were answered correctly. */
  answered = 0
  readonly #client: Client
  #isStopping = false

  constructor(client: Client) {
    this.#client = client
  }

  /** Starts one conversation after another for each user. Resolves after `stop()`, once all turns are answered. */
  async run(): Promise<void> {
    const talk = async (user: number): Promise<void> => {
      for (let n = 0; !this.#isStopping; n++)
        await this.converse(Array.from({ length: TURNS }, (_, turn) => `user${user}-${n}-${turn}`))
    }
    await Promise.all(Array.from({ length: USERS }, (_, user) => talk(user)))
  }

  stop(): void {
    this.#isStopping = true
  }

  /**
   * Submits all turns without waiting for replies, and then follows each. A prompt is also its job's id. The model
   * repeats the history, so a reply shows whether each earlier turn was stored once and in order.
   */
  async converse(prompts: string[], onPart?: (part: Part) => void): Promise<void> {
    for (const text of prompts) await this.#client.submit({ type: 'turn', id: text, key: prompts[0]! }, { text })
    for (const [turn, id] of prompts.entries()) {
      const parts: Part[] = []
      const { result, error, attempts } = await this.#client.follow(id, (part) => {
        assert.equal(part.sequence, parts.push(part), `the progress of ${id} has a gap or a repetition`)
        onPart?.(part)
      })
      const answer = answerTo(prompts.slice(0, turn + 1))
      assert.deepEqual({ result, error }, { result: answer, error: undefined })
      // An attempt that finds its reply already stored reports no progress.
      const streamed = parts.flatMap(({ attempt, progress }) => (attempt === attempts ? progress : []))
      if (attempts === 1 || streamed.length > 0) assert.equal(streamed.join(''), answer)
      this.answered++
    }
  }
}
