/** The agents module of a worker. */
import { type Context, defineAgent, type Message, type Node, type StepContext } from 'phoenix-mesh'
import * as v from 'valibot'

const { MODEL_URL = 'http://127.0.0.1:9000', DIGEST_CRON = '0 2 * * *' } = process.env

type Turn = { id: string; text: string; reply: string }

const input = v.object({ text: v.string() })
const assistant = defineAgent({
  name: 'assistant',
  messages: { turn: { input }, draft: { input }, approve: {}, digest: {} }
})

export default async function start(node: Node): Promise<void> {
  await node.ready()
  await node.jobs.limit({ agent: 'assistant', resource: 'tokens' }, { rate: 400_000, per: 60_000 })

  /** Calls the model within the pool's quota, and stores each part of the reply as the job's progress. */
  function ask(prompts: string[], ctx: Context): Promise<string> {
    async function call({ signal, used }: Required<StepContext>): Promise<string> {
      const response = await fetch(MODEL_URL, { method: 'POST', body: JSON.stringify(prompts), signal })
      // With the response as the cause, a 429 or a 503 counts as transient, and `Retry-After` applies.
      if (!response.ok) throw new Error(`The model answered with status ${response.status}.`, { cause: response })
      let reply = ''
      for await (const part of response.body!.pipeThrough(new TextDecoderStream())) {
        ctx.progress(part)
        reply += part
      }
      // A real provider reports its usage. For the mock, a word is a token.
      used({ tokens: reply.split(' ').length })
      return reply
    }
    return ctx.step('ask', call, { uses: { tokens: 1_000 } })
  }

  /** Jobs with one key run in order. A job may run twice, so it first looks for its own reply. */
  async function turn({ id, data: { text }, routing }: Message<{ text: string }>, ctx: Context) {
    if (!routing?.key) return ctx.term('A turn needs its conversation as the key.')
    const key = `conversation/${routing.key}`
    const history: Turn[] = (await ctx.state.get(key)) ?? []
    const answered = history.find((turn) => turn.id === id)
    if (answered) return answered.reply
    const reply = await ask([...history.map((turn) => turn.text), text], ctx)
    await ctx.commit([{ type: 'put', key, value: [...history, { id, text, reply }] }])
    return reply
  }

  /** A stored draft never changes, so the reviewer approves the text that they saw. */
  async function draft({ data, routing }: Message<{ text: string }>, ctx: Context) {
    if (!routing?.key) return ctx.term('A draft needs a key.')
    const key = `draft/${routing.key}`
    const value = (await ctx.state.get(key)) ?? (await ask([data.text], ctx))
    await ctx.commit([{ type: 'put', key, value }])
    return value
  }

  /** The second half of a draft's work. Between the two jobs, only the voters hold anything. */
  async function approve({ routing }: Message, ctx: Context) {
    const text = await ctx.state.get(`draft/${routing?.key}`)
    return text === undefined ? ctx.term('No draft has this key.') : { published: text, by: ctx.sender.agent }
  }

  await node.agent(assistant, {
    coordinated: true,
    receive: { turn: [turn, { concurrency: 16 }], draft, approve, digest: (_, ctx) => ask(['Write the digest.'], ctx) }
  })
  await node.jobs.schedule('nightly', { cron: DIGEST_CRON, agent: 'assistant', type: 'digest' })
}
