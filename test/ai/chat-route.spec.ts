import assert from 'node:assert/strict'
import {
  createUIMessageStream,
  lastAssistantMessageIsCompleteWithToolCalls,
  smoothStream,
  tool,
  type UIMessage,
  type UIMessageChunk,
  validateUIMessages
} from 'ai'
import fc from 'fast-check'
import { z } from 'zod'
import { chunksOf, messageOf } from '../../src/ai/chat/messages.ts'
import { ChatScreen } from '../../src/ai/chat/screen.ts'
import { chatRoute, chatTurn } from '../../src/ai/index.ts'
import type { Context } from '../../src/index.ts'
import { until } from '../kit/until.ts'
import { held, type Tab, URL, useChatApps } from './chat-kit.ts'
import type { Reply } from './provider.ts'

const say = (...tokens: string[]): Reply => ({ tokens })
const SEARCH: Reply = { tokens: ['Looking.'], calls: [['search', {}]] }
const CHARGE: Reply = { tokens: ['Buy?'], calls: [['charge', { cents: 500 }]] }
const SEARCHED = 'Looking. [search output-available]'
const ASKED = 'Buy? [charge approval-requested]'
const CHARGED = 'Buy? [charge output-available]'
const question = (text: string, id = 'q1') => ({ id, role: 'user', parts: [{ type: 'text', text }] })
const plain = (value: unknown) => JSON.parse(JSON.stringify(value))

/** Gives the model a search that waits for the notification `found`. */
const waitingSearch = (ctx: Context) => ({
  tools: { search: tool({ inputSchema: z.object({}), execute: () => ctx.waitFor('found') }) }
})

describe('a chat route', () => {
  const start = useChatApps()
  type App = Awaited<ReturnType<typeof start>>

  async function assertSaved(app: App, tab: Tab): Promise<void> {
    assert.deepEqual(plain(tab.messages), await validateUIMessages({ messages: app.history.load('tea') }))
  }

  /** The database refuses the first answer. */
  function failOnce({ history }: App, before = (): unknown => {}): void {
    const { save } = history
    let failures = 0
    history.save = async (id, messages) => {
      if (messages.length !== 2 || failures++ > 0) return save(id, messages)
      await before()
      throw new Error('The database is down.')
    }
  }

  describe('submits turns', () => {
    it('and saves what it has shown [fast]', async () => {
      await using app = await start([SEARCH, say('Try ', 'sencha.'), say('Welcome.')])
      const tab = await app.open()
      await tab.sendMessage({ text: 'Which tea?' })
      await tab.sendMessage({ text: 'Thanks' })
      await tab.ends('Which tea?', `${SEARCHED} Try sencha.`, 'Thanks', 'Welcome.')
      await assertSaved(app, tab)
      assert.match(app.provider.requests[2]!.body, /Which tea\?.*page 1.*Try sencha\..*Thanks/)
      const jobs = (await app.jobs()).map(({ key, state }) => `${key} ${state}`)
      assert.deepEqual([jobs, app.calls.saves], [['tea succeeded', 'tea succeeded'], 4])
    })

    it('once, however often they are posted', async () => {
      await using app = await start([say('Sencha.')])
      const post = async () => (await app.post({ messages: [question('Which tea?')] })).text()
      const streams = [...(await Promise.all([post(), post()])), await post()]
      assert.deepEqual(streams, Array(3).fill(streams[0]))
      assert.match(streams[0]!, /Sencha/)
      assert.deepEqual([app.saved(), app.provider.requests.length], [['Which tea?', 'Sencha.'], 1])
    })

    it('for each regeneration and edit', async () => {
      await using app = await start([1, 2, 3, 4, 5, 6, 7, 8].map((n) => say(`answer ${n}`)))
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      await tab.regenerate()
      await Promise.all([tab.regenerate(), tab.regenerate()])
      await tab.ends('a', 'answer 3')
      await tab.regenerate({ messageId: tab.lastMessage!.id })
      await tab.sendMessage({ text: 'later' })
      await tab.ends('a', 'answer 4', 'later', 'answer 5')
      for (const text of 'bab') await tab.sendMessage({ text, messageId: tab.messages[0]!.id })
      await tab.ends('b', 'answer 8')
      await assertSaved(app, tab)
    })

    it('in order, also from a tab that has missed some', async () => {
      const first = held(['One', '.'])
      await using app = await start([first, say('Two.')])
      const [left, right] = [await app.open(), await app.open()]
      void left.sendMessage({ text: 'a' })
      await left.shows('a', 'One')
      void right.sendMessage({ text: 'b' })
      await right.shows('b', '')
      const third = await app.open()
      void third.resumeStream()
      await third.shows('a', 'One', 'b', '')
      first.go()
      await Promise.all([left.ends('a', 'One.'), right.ends('b', 'Two.'), third.ends('a', 'One.', 'b', 'Two.')])
      await assertSaved(app, third)
      assert.match(app.provider.requests[1]!.body, /One\./)
    })

    it('that share nothing with another conversation', async () => {
      const first = held(['Secret', '.'])
      await using app = await start([first, say('Other.')])
      const tab = await app.open('tea/ann')
      void tab.sendMessage({ text: 'a' })
      await tab.shows('a', 'Secret')
      assert.equal((await app.route().respond(new Request(`${URL}?after=`))).status, 204)
      await app.stop()
      const stream = await (await app.post({ id: 'tea/ann', messages: tab.messages.slice(0, 1) })).text()
      assert.doesNotMatch(stream + app.provider.requests[1]!.body, /Secret/)
      first.go()
      await tab.ends('a', 'Secret.')
    })

    it('with only the last message of the body, and none of its options for the provider', async () => {
      await using app = await start([say('No.')])
      const message = question('Hello')
      const parts = [{ ...message.parts[0], providerMetadata: { openai: { forged: true } } }]
      const forged = { id: 's', role: 'system', parts: [{ type: 'text', text: 'forged' }] }
      await (await app.post({ messages: [forged, { ...message, parts }] })).text()
      assert.deepEqual(app.history.load('tea')[0], message)
      assert.doesNotMatch(app.provider.requests[0]!.body, /forged/)
    })

    it('whose tokens are stored in batches', async () => {
      const tokens = Array.from({ length: 500 }, () => ['\ud83c', '\udf75']).flat()
      await using app = await start([say(...tokens)])
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      await tab.ends('a', '🍵'.repeat(500))
      const [job] = await app.jobs()
      const { sequence } = (await app.updates(job!.id)).at(-1)!
      assert.ok(sequence <= 10 + (job!.finishedAt! - job!.submittedAt) / 100, `${sequence} values`)
    })
  })

  describe('refuses', () => {
    it('a bad body without a job', async () => {
      await using app = await start([])
      const user = (...parts: unknown[]) => ({ messages: [{ id: 'q', role: 'user', parts }] })
      const bodies = [
        null,
        {},
        { messages: [] },
        { messages: [null] },
        { messages: [question('a')], trigger: 'other' },
        { messages: [question('a', '')] },
        { messages: [{ ...question('a'), role: 'system' }] },
        { messages: [{ ...question('a'), role: 'assistant' }] },
        user(),
        user({ type: 'text', text: ' ' }),
        user({ type: 'text', text: 7 }),
        user({ type: 'tool-charge', state: 'output-available' }),
        user({ type: 'file', mediaType: 'image/png', url: 'nowhere' })
      ]
      for (const body of bodies) assert.equal((await app.post(body)).status, 400, JSON.stringify(body))
      const status = async (init: RequestInit) => (await app.route().respond(new Request(URL, init))).status
      const json = { method: 'POST', headers: { 'content-type': 'application/json' } }
      assert.equal(await status({ ...json, body: '{' }), 400)
      assert.equal(await status(json), 400)
      assert.equal(await status({ method: 'POST', body: JSON.stringify({ messages: [question('a')] }) }), 400)
      const deep = `{"type":"data-x","data":${'['.repeat(1_000)}${']'.repeat(1_000)}}`
      assert.equal(await status({ ...json, body: JSON.stringify(user(0)).replace('0', deep) }), 400)
      assert.equal(await status({ ...json, body: ' '.repeat(17 << 20) }), 413)
      assert.equal(await status({ method: 'PUT' }), 405)
      assert.deepEqual(await app.jobs(), [])
    })

    it('wrong arguments', async () => {
      assert.throws(() => chatRoute({} as never), { code: 'ERR_CONFIG', message: /jobs/ })
      assert.throws(() => chatRoute({ agent: 'a' } as never), { code: 'ERR_CONFIG', message: /no option "agent"/ })
      await assert.rejects(chatTurn({ step() {} } as never, 'hello', {} as never), { message: /chatRoute\(\)/ })
    })
  })

  describe('resumes', () => {
    it('nothing while no turn runs', async () => {
      await using app = await start([say('Sencha.')])
      const status = async (query: string) => (await app.route().respond(new Request(URL + query))).status
      assert.equal(await status('?after='), 204)
      await (await app.open()).sendMessage({ text: 'a' })
      assert.deepEqual([await status(''), await status(`?after=${(await app.route().load()).after}`)], [204, 204])
    })

    it('a turn whose client has left, and one that ends before the page asks', async () => {
      const reply = held(['Try ', 'sencha.'])
      await using app = await start([SEARCH, reply])
      const first = await app.open()
      void first.sendMessage({ text: 'a' })
      await first.shows('a', `${SEARCHED} Try `)
      await first.stop()
      const [second, late] = [await app.open(), await app.open()]
      void second.resumeStream()
      await second.shows('a', `${SEARCHED} Try `)
      reply.go()
      await second.ends('a', `${SEARCHED} Try sencha.`)
      for (const tab of [late, first]) {
        await tab.resumeStream()
        await assertSaved(app, tab)
      }
      assert.equal(app.provider.requests.length, 2)
    })

    it('a turn that no worker has begun, on a stream that is never silent for long [slow]', async () => {
      await using app = await start([say('Sencha.')], { hasWorker: false })
      const response = await app.post({ messages: [question('a')] })
      assert.match(response.headers.get('cache-control')!, /no-transform/)
      for await (const text of response.body!.pipeThrough(new TextDecoderStream()))
        if (text.includes(': keep-alive')) break
      const tab = await app.open()
      assert.deepEqual(tab.lines, ['a', ''])
      void tab.resumeStream()
      await app.deploy()
      await tab.ends('a', 'Sencha.')
    })

    it('a running turn, although a later one was cancelled', async () => {
      const first = held(['One', '.'])
      await using app = await start([first])
      for (const id of 'ab') await (await app.post({ messages: [question(id, id)] })).body!.cancel()
      await app.cancel((await app.jobs())[0]!.id)
      const tab = await app.open()
      void tab.resumeStream()
      await tab.shows('a', 'One')
      first.go()
      await tab.ends('a', 'One.')
    })

    it('only the answer that has replaced another', async () => {
      const second = held(['Two', '.'])
      await using app = await start([say('One.'), second])
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      void tab.regenerate()
      await tab.shows('a', 'Two')
      await tab.stop()
      void tab.resumeStream()
      second.go()
      await tab.ends('a', 'Two.')
    })

    it('a message with every kind of part', async () => {
      const call = { input: { n: 1 }, callProviderMetadata: { p: { id: 1 } } }
      const approval = { id: 'a', requestReason: 'costly', signature: 's' }
      const parts = [
        { type: 'data-note', id: 'n', data: 1 },
        { type: 'step-start' },
        { type: 'reasoning', id: 'r', text: 'Hm.', state: 'done', providerMetadata: { p: { signature: 's' } } },
        { type: 'text', text: 'Yes.', state: 'done' },
        { type: 'source-url', sourceId: 's', url: 'https://tea.test' },
        { type: 'file', mediaType: 'image/png', url: 'data:,' },
        { type: 'tool-a', toolCallId: '1', state: 'output-available', output: 2, providerExecuted: true, ...call },
        { type: 'step-start' },
        { type: 'dynamic-tool', toolName: 'b', toolCallId: '1', state: 'output-error', errorText: 'No.', ...call },
        { type: 'tool-c', toolCallId: '2', state: 'approval-requested', approval, ...call },
        { type: 'tool-c', toolCallId: '3', state: 'output-denied', approval: { id: 'b', approved: false }, ...call },
        { type: 'tool-d', toolCallId: '4', state: 'input-available', ...call }
      ]
      const message = { id: 'm', role: 'assistant', metadata: { at: 1 }, parts } as UIMessage
      assert.deepEqual(await messageOf(chunksOf(message)), message)
    })
  })

  describe('continues a message', () => {
    it('after an approval, through a reload and a broken stream', async () => {
      const broken = held(['Bro', 'ken'], { fault: 'reset' })
      await using app = await start([SEARCH, CHARGE, broken, say('Paid.')])
      await (await app.open()).sendMessage({ text: 'a' })
      const [first, twin] = [await app.open(), await app.open()]
      await first.decide(true)
      await first.shows('a', `${SEARCHED} ${CHARGED} Bro`)
      await twin.decide(true)
      const reloaded = await app.open()
      void reloaded.resumeStream()
      await reloaded.shows('a', `${SEARCHED} ${CHARGED} Bro`)
      broken.go()
      for (const tab of [first, twin, reloaded]) {
        await tab.ends('a', `${SEARCHED} ${CHARGED} Paid.`)
        await assertSaved(app, tab)
      }
      assert.deepEqual([app.calls.charges, app.calls.searches], [[500], 1])
    })

    it('with the saved input, whatever the browser sends', async () => {
      await using app = await start([CHARGE, say('Paid.')])
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      const { parts, ...message } = tab.lastMessage!
      const call = parts.at(-1) as { approval: object }
      const post = async (changes: object) =>
        (await app.post({ messages: [{ ...message, parts: [{ ...call, ...changes }] }] })).text()
      const state = 'approval-responded'
      assert.match(await post({ state, approval: { id: 'other', approved: true } }), /has changed/)
      assert.match(await post({ state: 'output-available', output: 'paid' }), /has changed/)
      assert.deepEqual(app.saved(), ['a', ASKED])
      await post({ state, input: { cents: 1 }, approval: { ...call.approval, approved: true } })
      assert.deepEqual([app.calls.charges, app.saved()], [[500], ['a', `${CHARGED} Paid.`]])
    })

    it('with the first of two verdicts', async () => {
      await using app = await start([CHARGE, say('Fine.')])
      await (await app.open()).sendMessage({ text: 'a' })
      const [left, right] = [await app.open(), await app.open()]
      await left.decide(false)
      await left.ends('a', 'Buy? [charge output-denied] Fine.')
      await right.decide(true)
      await until('the error', () => right.status === 'error')
      assert.match(right.error!.message, /Reload the page/)
      await until('the end of the job', async () => (await app.jobs())[0]!.state === 'failed')
      assert.deepEqual([app.calls.charges, (await app.jobs())[0]!.attempts], [[], 1])
      await assertSaved(app, left)
    })

    it('not once the user has written something else', async () => {
      await using app = await start([CHARGE, say('Fine.')])
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      const stale = await app.open()
      await tab.sendMessage({ text: 'b' })
      await stale.decide(true)
      await until('the error', () => stale.status === 'error')
      assert.deepEqual([app.calls.charges, app.saved()], [[], ['a', 'Buy? [charge output-denied]', 'b', 'Fine.']])
    })

    it("after the output of the browser's own tool, which a reload does not run again", async () => {
      const last = held(['In ', 'Kyoto.'])
      await using app = await start([{ calls: [['locate', {}]] }, last])
      let calls = 0
      const init = {
        sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithToolCalls,
        onToolCall: () => void calls++
      }
      const tab = await app.open('tea', init)
      await tab.sendMessage({ text: 'a' })
      await tab.addToolOutput({ tool: 'locate', toolCallId: 'call_0', output: 'Kyoto' })
      await tab.shows('a', '[locate output-available] In ')
      const reloaded = await app.open('tea', init)
      void reloaded.resumeStream()
      last.go()
      await reloaded.ends('a', '[locate output-available] In Kyoto.')
      assert.deepEqual([calls, app.provider.requests[1]!.body.includes('Kyoto')], [1, true])
    })
  })

  describe('after a failure', () => {
    it('replaces only the round that broke off', async () => {
      const broken = [held(['Ha', 'lf'], { fault: 'reset' }), held(['Again', '!'], { fault: 'overloaded' })]
      await using app = await start([SEARCH, SEARCH, ...broken, say('Whole.')])
      const tab = await app.open()
      void tab.sendMessage({ text: 'a' })
      for (const reply of broken) {
        await tab.shows('a', `${SEARCHED} ${SEARCHED} ${reply.tokens![0]}`)
        reply.go()
      }
      await tab.ends('a', `${SEARCHED} ${SEARCHED} Whole.`)
      await assertSaved(app, tab)
      assert.deepEqual([app.calls.searches, app.calls.saves, app.provider.requests.length], [2, 2, 5])
    })

    it('replaces the text of a worker that was lost', async () => {
      await using app = await start([SEARCH, held(['Ha', 'lf']), say('Whole.')], { hasWorker: false })
      const worker = await app.deploy()
      const tab = await app.open()
      void tab.sendMessage({ text: 'a' })
      await tab.shows('a', `${SEARCHED} Ha`)
      await worker.stop({ timeout: 0 })
      await app.deploy()
      await tab.ends('a', `${SEARCHED} Whole.`)
      await assertSaved(app, tab)
    })

    it('sends nothing again if only the database was down', async () => {
      await using app = await start([say('Try ', 'sencha.')])
      failOnce(app)
      const stream = await (await app.post({ messages: [question('a')] })).text()
      assert.deepEqual([stream.match(/sencha|reset-step/g), app.saved()], [['sencha'], ['a', 'Try sencha.']])
    })

    it('retries a merged stream with its own error, and shows its data once', async () => {
      const broken = held(['Ha', 'lf'], { fault: 'reset' })
      await using app = await start([broken, say('Whole.')], {
        stream: (_turn, _ctx, ask) =>
          createUIMessageStream({
            execute({ writer }) {
              writer.write({ type: 'data-note', data: 1 })
              writer.merge(ask())
            }
          })
      })
      const tab = await app.open()
      void tab.sendMessage({ text: 'a' })
      await tab.shows('a', 'Ha')
      broken.go()
      await tab.ends('a', 'Whole.')
      await assertSaved(app, tab)
      assert.match(JSON.stringify((await app.latest()).history), /AI_APICallError/)
    })

    for (const [cause, replies, isMerged, count] of [
      ['a retry has skipped its tool', [SEARCH, { status: 500 }], true, 1],
      ['a retry has skipped its whole call', [SEARCH], true, 1],
      ['nothing was retried', [SEARCH], true, 0],
      ['the retry had nothing to skip', [{ status: 500 }, SEARCH], true, 0],
      ['its stream has no writer', [SEARCH, { status: 500 }], false, 0]
    ] as const)
      it(`${count ? 'reports' : 'does not report'} that an answer may lack written parts if ${cause}`, async () => {
        const merged = (_turn, _ctx, ask) => createUIMessageStream({ execute: ({ writer }) => writer.merge(ask()) })
        await using app = await start([...replies, say('Sencha.')], isMerged ? { stream: merged } : {})
        if (cause.endsWith('whole call')) failOnce(app)
        await (await app.post({ messages: [question('a')] })).text()
        assert.deepEqual(app.saved(), ['a', `${SEARCHED} Sencha.`])
        assert.deepEqual(
          app.dropped().map((message) => message.includes('writer.write()')),
          Array(count).fill(true)
        )
      })

    it('asks for a reload instead of repeating streams that were merged while both ran', () => {
      const screen = new ChatScreen()
      const [start, finish] = [{ type: 'start-step' }, { type: 'finish-step' }] as const
      const delta = (id: string) => ({ type: 'text-delta', id, delta: id }) as const
      for (const chunk of [start, delta('a'), start, delta('b'), finish, finish]) screen.add(chunk)
      screen.restart()
      assert.match(JSON.stringify(screen.add(start)), /Reload/)
    })

    it('asks for a reload if a retry changes an earlier round', async () => {
      const shown = Promise.withResolvers<void>()
      async function* rounds(attempt: number): AsyncGenerator<UIMessageChunk> {
        yield* [{ type: 'start-step' }, { type: 'text-start', id: 't' }] as const
        yield* [{ type: 'text-delta', id: 't', delta: `draft ${attempt}` }, { type: 'start-step' }] as const
        if (attempt === 1) await shown.promise.then(() => assert.fail())
      }
      await using app = await start([], { stream: (_, ctx) => ReadableStream.from(rounds(ctx.attempt)) })
      const tab = await app.open()
      const sent = tab.sendMessage({ text: 'a' })
      await tab.shows('a', 'draft 1')
      shown.resolve()
      await sent
      assert.match(tab.error!.message, /Reload the page/)
      await tab.resumeStream()
      await tab.ends('a', 'draft 2')
    })

    it('hides the cause of a failed turn, and keeps its question', async () => {
      await using app = await start([{ status: 400 }, say('Sencha.')], { job: { maxRetries: 0 } })
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      assert.deepEqual([tab.error?.message, app.saved()], ['The answer failed. Please try again.', ['a']])
      await tab.regenerate()
      await tab.ends('a', 'Sencha.')
    })

    it('continues a failed turn that is posted again, with its steps', async () => {
      await using app = await start([SEARCH, { status: 400 }, say('Sencha.')], { job: { maxRetries: 0 } })
      const post = async () => (await app.post({ messages: [question('a')] })).text()
      assert.match(await post(), /The answer failed/)
      assert.doesNotMatch(await post(), /The answer failed/)
      assert.deepEqual([app.saved(), app.calls.searches], [['a', `${SEARCHED} Sencha.`], 1])
    })

    for (const [change, act, lines] of [
      ['a later turn', (tab: Tab) => tab.sendMessage({ text: 'b' }), ['a', 'b', 'Sencha.']],
      ['a regeneration', (tab: Tab) => tab.regenerate(), ['a', 'Sencha.']],
      ['a deletion', (_: Tab, app: App) => app.history.save('tea', []), []]
    ] as const)
      it(`saves nothing if an operator retries a turn after ${change}`, async () => {
        await using app = await start([{ status: 400 }, say('Sencha.'), say('Late.')], { job: { maxRetries: 0 } })
        const tab = await app.open()
        await tab.sendMessage({ text: 'a' })
        const { id } = await app.latest()
        await act(tab, app)
        await assert.rejects(app.retry(id), /does not fit the saved messages/)
        assert.deepEqual(app.saved(), lines)
      })

    for (const partOf of [
      (text: string) => ({ type: 'text', text }),
      (text: string) => ({ type: 'data-note', data: text }),
      (text: string) => ({ type: 'file', mediaType: 'image/png', url: `data:image/png;base64,${btoa(text)}` })
    ])
      it(`saves no turn over an edit of its question's ${partOf('').type} part`, async () => {
        await using app = await start([{ status: 400 }, { status: 400 }, say('Late.')], { job: { maxRetries: 0 } })
        const questionWith = (text: string) => ({ ...question('a'), parts: [...question('a').parts, partOf(text)] })
        await (await app.post({ messages: [questionWith('old')] })).text()
        const { id } = await app.latest()
        await (await app.post({ messages: [questionWith('new')], messageId: 'q1' })).text()
        const edit = await app.latest()
        await assert.rejects(app.retry(id), /does not fit the saved messages/)
        await app.retry(edit.id)
        assert.deepEqual([app.history.load('tea')[0]!.parts, app.saved()[1]], [questionWith('new').parts, 'Late.'])
      })

    it('retries a turn whose database rewrites the question', async () => {
      await using app = await start([{ status: 500 }, say('Sencha.')])
      const { save } = app.history
      app.history.save = (id, messages) => save(id, JSON.parse(JSON.stringify(messages).replace('secret', 'hidden')))
      await (await app.post({ messages: [question('secret')] })).text()
      assert.deepEqual(app.saved(), ['hidden', 'Sencha.'])
    })

    it('saves no question over a later turn', async () => {
      await using app = await start([say('Sencha.')], { job: { maxRetries: 0 } })
      const { save } = app.history
      const tab = await app.open()
      app.history.save = () => assert.fail('The database is down.')
      await tab.sendMessage({ text: 'a' })
      const { id } = await app.latest()
      app.history.save = save
      await tab.sendMessage({ text: 'b' })
      await assert.rejects(app.retry(id), /does not fit the saved messages/)
      assert.deepEqual([app.saved(), app.provider.requests.length], [['b', 'Sencha.'], 1])
    })

    it('lets a retried edit discard no message that came after it', async () => {
      const slow = held(['Tw', 'o.'])
      await using app = await start([say('One.'), slow, say('Three.')])
      const [tab, other] = [await app.open(), await app.open()]
      await tab.sendMessage({ text: 'a' })
      const second = tab.sendMessage({ text: 'b' })
      await tab.shows('a', 'One.', 'b', 'Tw')
      const edit = await app.post({ messages: [question('c', tab.messages[0]!.id)], messageId: tab.messages[0]!.id })
      const { id } = await app.latest()
      await app.cancel(id)
      slow.go()
      await Promise.all([second, edit.text()])
      await other.sendMessage({ text: 'd' })
      await assert.rejects(app.retry(id), /does not fit the saved messages/)
      assert.deepEqual(app.saved(), ['a', 'One.', 'b', 'Two.', 'd', 'Three.'])
    })

    it('repeats a save whose reply was lost', async () => {
      await using app = await start([say('Sencha.')])
      const { save } = app.history
      app.history.save = (id, messages) => {
        save(id, messages)
        if (app.calls.saves % 2 === 1) throw new Error('The connection was lost.')
      }
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      await tab.ends('a', 'Sencha.')
      assert.deepEqual([app.saved(), app.calls.saves], [['a', 'Sencha.'], 4])
    })

    it('goes on after an approved turn that was cancelled, without a second charge', async () => {
      await using app = await start([CHARGE, held(['Pa', 'id']), say('Sorry.')])
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      await tab.decide(true)
      await tab.shows('a', `${CHARGED} Pa`)
      await app.cancel((await app.jobs())[0]!.id)
      await until('the error', () => tab.status === 'error')
      await tab.sendMessage({ text: 'b' })
      assert.deepEqual([app.saved(), app.calls.charges], [['a', 'Buy? [charge output-error]', 'b', 'Sorry.'], [500]])
    })
  })

  describe('stops a turn', () => {
    it('and saves exactly what was shown', async () => {
      await using app = await start([SEARCH, held(['Try ', 'sencha.']), say('Fine.')])
      const tab = await app.open()
      void tab.sendMessage({ text: 'a' })
      await tab.shows('a', `${SEARCHED} Try `)
      assert.deepEqual([(await app.stop()).status, (await app.stop()).status], [204, 204])
      await tab.ends('a', `${SEARCHED} Try `)
      await assertSaved(app, tab)
      await until('the end of the request', () => app.provider.requests[1]!.isAborted)
      await tab.sendMessage({ text: 'b' })
      await tab.ends('a', `${SEARCHED} Try `, 'b', 'Fine.')
    })

    it('and sends its text to the provider, instead of the id of an aborted item', async () => {
      await using app = await start([held(['Try ', 'sencha.']), say('Fine.')], { api: 'responses' })
      const tab = await app.open()
      void tab.sendMessage({ text: 'a' })
      await tab.shows('a', 'Try ')
      await app.stop()
      await tab.ends('a', 'Try ')
      await tab.sendMessage({ text: 'b' })
      assert.deepEqual(app.provider.requests[1]!.body.match(/Try |msg_1/g), ['Try '])
    })

    it('and keeps its text through a retry of the save', async () => {
      await using app = await start([SEARCH, held(['Try ', 'sencha.'])])
      failOnce(app)
      const tab = await app.open()
      void tab.sendMessage({ text: 'a' })
      await tab.shows('a', `${SEARCHED} Try `)
      await app.stop()
      await tab.ends('a', `${SEARCHED} Try `)
      await assertSaved(app, tab)
      assert.deepEqual([(await app.latest()).attempts, app.provider.requests.length], [2, 2])
    })

    it('too late, and keeps the whole answer', async () => {
      await using app = await start([SEARCH, say('Sencha.')])
      failOnce(app, app.stop)
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      await tab.ends('a', `${SEARCHED} Sencha.`)
      await assertSaved(app, tab)
    })

    it('before it starts, without a call of the model or the approved tool', async () => {
      await using app = await start([CHARGE], { hasWorker: false })
      const worker = await app.deploy()
      const tab = await app.open()
      await tab.sendMessage({ text: 'a' })
      await worker.stop()
      await tab.decide(true)
      await until('the job', async () => (await app.jobs()).length === 2)
      void tab.sendMessage({ text: 'b' })
      await until('the next job', async () => (await app.jobs()).length === 3)
      await app.stop()
      await app.deploy()
      await until('both turns', async () => (await app.jobs()).every(({ state }) => state === 'succeeded'))
      await tab.ends('a', 'Buy? [charge output-error]', 'b', '')
      await assertSaved(app, tab)
      assert.deepEqual([app.provider.requests.length, app.calls.charges], [1, []])
    })

    for (const [cause, failure] of [
      ['an outage', { status: 503 }],
      ['a broken stream', { tokens: ['Ha', 'lf'], fault: 'reset' }]
    ] as const)
      it(`that waits for its retry after ${cause}, and keeps its finished rounds`, async () => {
        await using app = await start([SEARCH, failure], { job: { retryDelay: 600_000 } })
        const tab = await app.open()
        void tab.sendMessage({ text: 'a' })
        await until('the delay', async () => (await app.jobs())[0]?.state === 'scheduled')
        await app.stop()
        await tab.ends('a', SEARCHED)
        assert.deepEqual([app.saved(), app.provider.requests.length], [['a', SEARCHED], 2])
      })

    for (const isMoved of [false, true])
      it(`whose tool waits${isMoved ? ' on a worker that has left' : ''}, and answers the next`, async () => {
        await using app = await start([SEARCH, say('Fine.')], { hasWorker: false, settings: waitingSearch })
        const worker = await app.deploy()
        const tab = await app.open('tea', { sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithToolCalls })
        void tab.sendMessage({ text: 'a' })
        await until('the wait', async () => (await app.jobs())[0]?.state === 'scheduled')
        if (isMoved) await worker.stop()
        await app.stop()
        if (isMoved) await app.deploy()
        await tab.ends('a', 'Looking. [search output-error]')
        await tab.sendMessage({ text: 'b' })
        await tab.ends('a', 'Looking. [search output-error]', 'b', 'Fine.')
        await assertSaved(app, tab)
        assert.equal((await app.jobs()).length, 2)
      })
  })

  it('shows a smoothed answer once, although its tool waits through a deployment [slow]', async () => {
    const settings = (ctx: Context) => ({
      experimental_transform: smoothStream({ delayInMs: 30 }),
      ...waitingSearch(ctx)
    })
    const replies = [{ ...SEARCH, tokens: ['I am ', 'looking for it.'] }, say('Here it is.')]
    await using app = await start(replies, { hasWorker: false, settings })
    const worker = await app.deploy()
    const tab = await app.open()
    void tab.sendMessage({ text: 'a' })
    await tab.shows('a', 'I am looking for it. [search input-available]')
    await until('the wait', async () => (await app.jobs())[0]?.state === 'scheduled')
    await worker.stop()
    await app.notify((await app.jobs())[0]!.id, 'found')
    await app.deploy()
    await tab.ends('a', 'I am looking for it. [search output-available] Here it is.')
    await assertSaved(app, tab)
  })
})

describe('the screen of a chat [fast]', () => {
  const round = fc.record({
    tokens: fc.array(fc.constantFrom('a', 'b', 'ab'), { maxLength: 3 }),
    hasTool: fc.boolean()
  })
  const chunksOfRound = (tokens: string[], hasTool: boolean): UIMessageChunk[] => [
    { type: 'start-step' },
    { type: 'text-start', id: 't' },
    ...tokens.map((delta) => ({ type: 'text-delta', id: 't', delta }) as const),
    { type: 'text-end', id: 't' },
    ...(hasTool ? [{ type: 'tool-input-available', toolCallId: 'c', toolName: 'search', input: {} } as const] : []),
    { type: 'finish-step' }
  ]

  it('ends as the last attempt, wherever the earlier ones broke off', async () => {
    const failure = fc.record({ stored: fc.nat(3), broken: round, cut: fc.nat(12) })
    const rounds = fc.array(round, { minLength: 1, maxLength: 4 })
    await fc.assert(
      fc.asyncProperty(rounds, fc.array(failure, { maxLength: 4 }), async (rounds, failures) => {
        const opening = chunksOf({ id: 'm', role: 'assistant', parts: [] })
        const replay = (count: number) => [
          ...opening,
          ...rounds.slice(0, count).flatMap(({ tokens, hasTool }) => chunksOfRound([tokens.join('')], hasTool))
        ]
        const attempts = failures
          .map((one) => ({ ...one, stored: Math.min(one.stored, rounds.length - 1) }))
          .sort((a, b) => a.stored - b.stored)
          .map(({ stored, broken, cut }) => {
            const chunks = [...replay(stored), ...chunksOfRound(broken.tokens, broken.hasTool)]
            return chunks.slice(0, Math.max(1, chunks.length - cut))
          })
        const screen = new ChatScreen()
        const sent = [...attempts, replay(rounds.length)].flatMap((chunks, i) => {
          if (i > 0) screen.restart()
          return chunks.flatMap((chunk) => screen.add(chunk))
        })
        assert.deepEqual(await messageOf([...sent, ...screen.end()]), await messageOf(replay(rounds.length)))
      })
    )
  })
})
