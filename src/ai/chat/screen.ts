import type { UIMessageChunk } from 'ai'
import { deltaOf, OUTDATED } from './messages.ts'

/** The chunks from one `start-step` to the next, which make up one round of the model. */
interface Round {
  /** Equal for equal content, however its deltas were split. */
  content: string
  /** Its text, and the types of its data parts. */
  text: string
}

/**
 * A model of the message that one client shows. It turns the chunks of a job's attempts into chunks for that client.
 *
 * Each attempt reports the message from its start, but a client can only clear its last round. The earlier rounds are
 * stored steps, so their repetition is dropped. The last one is held back while it repeats what the client shows, and
 * replaces that once it differs. If an earlier round has changed, the client gets an error instead of a mixed answer.
 */
export class ChatScreen {
  /** The first entry has the chunks before any `start-step`. */
  readonly #shown: Round[] = [emptyRound()]
  /** Set until a new attempt has caught up with the client. */
  #repeat: { index: number; round: Round; chunks: UIMessageChunk[] } | undefined
  /** The attempt's rounds without a `finish-step`. */
  #openRounds = 0
  /** Merged streams have had rounds open at once, and another attempt mixes their chunks in another way. */
  #hasOverlapped = false

  /** A new attempt begins. */
  restart(): void {
    this.#openRounds = 0
    this.#repeat = { index: 0, round: emptyRound(), chunks: [] }
  }

  /** Takes the attempt's next chunk, and returns the chunks to send. */
  add(chunk: UIMessageChunk): UIMessageChunk[] {
    const repeat = this.#repeat
    this.#openRounds += Number(chunk.type === 'start-step') - Number(chunk.type === 'finish-step')
    this.#hasOverlapped ||= this.#openRounds > 1
    if (repeat === undefined || chunk.type === 'error') return this.#show([chunk])
    if (this.#hasOverlapped) return [OUTDATED_CHUNK]
    const shown = this.#shown[repeat.index]!
    const isLast = repeat.index === this.#shown.length - 1
    if (isLast && (chunk.type === 'start-step' || !shown.content.startsWith(repeat.round.content + contentOf(chunk))))
      return [...this.#catchUp(), ...this.#show([chunk])]
    if (chunk.type === 'start-step') {
      this.#repeat = { index: repeat.index + 1, round: emptyRound(), chunks: [] }
      return repeat.round.text === shown.text ? [] : [OUTDATED_CHUNK]
    }
    extend(repeat.round, chunk)
    repeat.chunks.push(chunk)
    return []
  }

  /** The job has succeeded. Returns the chunks that remove what its last attempt has not repeated. */
  end(): UIMessageChunk[] {
    const repeat = this.#repeat
    if (repeat === undefined) return []
    const missing = this.#shown.length - 1 - repeat.index
    if (missing === 0) return this.#catchUp()
    if (missing > 1 || repeat.round.text !== this.#shown[repeat.index]!.text) return [OUTDATED_CHUNK]
    // The turn was stopped before it had asked again for the round that broke off.
    return [{ type: 'reset-step' }, ...repeat.chunks.filter(({ type }) => type === 'finish')]
  }

  #catchUp(): UIMessageChunk[] {
    const { round, chunks } = this.#repeat!
    this.#repeat = undefined
    return round.content === this.#shown.at(-1)!.content ? [] : this.#show([{ type: 'reset-step' }, ...chunks])
  }

  #show(chunks: UIMessageChunk[]): UIMessageChunk[] {
    for (const chunk of chunks) {
      if (chunk.type === 'start-step') this.#shown.push(emptyRound())
      else extend(this.#shown.at(-1)!, chunk)
    }
    return chunks
  }
}

const OUTDATED_CHUNK: UIMessageChunk = { type: 'error', errorText: OUTDATED }

function emptyRound(): Round {
  return { content: '', text: '' }
}

function contentOf(chunk: UIMessageChunk): string {
  return deltaOf(chunk) ?? `\0${JSON.stringify(chunk)}`
}

function extend(round: Round, chunk: UIMessageChunk): void {
  if (chunk.type === 'reset-step') Object.assign(round, emptyRound())
  else round.content += contentOf(chunk)
  if (chunk.type === 'text-delta') round.text += chunk.delta
  else if ('data' in chunk && !chunk.transient) round.text += `\0${chunk.type}`
}
