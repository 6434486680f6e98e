import assert from 'node:assert/strict'
import { once } from 'node:events'
import { smoothStream } from 'ai'
import { until } from '../kit/until.ts'
import { useChatApps } from './chat-kit.ts'

describe('a stop during the retry of a turn keeps its stored rounds', () => {
  const start = useChatApps()
  const replies = [{ tokens: ['I am looking.'], calls: [['search', {}]] }, { status: 503 }] as const
  const saved = ['a', 'I am looking. [search output-available]']

  it('if the failed attempt has already taken it', async () => {
    await using app = await start([...replies], {
      stream: (turn, ctx, ask) =>
        ReadableStream.from(
          (async function* () {
            try {
              yield* ask()
            } catch (error) {
              if (ctx.attempt === 1) await Promise.all([once(turn.signal, 'abort'), app.stop()])
              throw error
            }
          })()
        )
    })
    await (await app.open()).sendMessage({ text: 'a' })
    await until('the end', async () => (await app.latest()).state === 'succeeded')
    assert.deepEqual(app.saved(), saved)
  })

  it('if a transform slows the replay', async () => {
    const settings = () => ({ experimental_transform: smoothStream({ delayInMs: 50 }) })
    await using app = await start([...replies], { settings, job: { retryDelay: 600_000 } })
    void (await app.open()).sendMessage({ text: 'a' })
    await until('the delay', async () => (await app.jobs())[0]?.state === 'scheduled')
    await app.stop()
    await until('the end', async () => (await app.latest()).state === 'succeeded')
    assert.deepEqual(app.saved(), saved)
  })
})
