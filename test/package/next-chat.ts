/** Drives the chat of docs/nextjs.md in Chromium. */

import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import { held, linesOf } from '../ai/chat-kit.ts'
import { launchBrowser } from '../kit/browser.ts'
import { until } from '../kit/until.ts'
import type { Backend } from './next.ts'

/** Logs every write of the recipe, including those that its keys make harmless. */
const AUDIT = `
  create table writes (kind text);
  create trigger saved before insert on chats begin insert into writes values ('save'); end;
  create trigger ordered before insert on orders begin insert into writes values ('order'); end`

export async function checkChatInBrowser(backend: Backend, url: string): Promise<void> {
  const { replies, requests, variables } = backend
  await using firstWorker = await backend.deploy()
  await using browser = await launchBrowser()
  const page = await browser.newPage()
  const errors: Error[] = []
  page.on('pageerror', (error) => errors.push(error))

  /** The form works only once React has started, which then asks the route for a running turn. */
  async function load(): Promise<void> {
    await Promise.all([page.waitForResponse(/\/api\/chat\//), page.goto(`${url}/chat/tea`)])
  }
  const click = (name: string) => page.getByRole('button', { name }).click()
  async function send(text: string): Promise<void> {
    await page.getByLabel('Message').fill(text)
    await click('Send')
  }
  const settled: string[] = []
  /** Waits until the page has exactly these paragraphs after those of the earlier turns. */
  async function shows(...texts: string[]): Promise<void> {
    const read = () => page.locator('main p').allTextContents()
    const expected = [...settled, ...texts]
    await until('the page', async () => isDeepStrictEqual(await read(), expected)).catch(async () =>
      assert.deepEqual(await read(), expected)
    )
  }
  async function ends(...texts: string[]): Promise<void> {
    await shows(...texts)
    await page.getByRole('button', { name: 'Stop' }).waitFor({ state: 'detached' })
    await shows(...texts)
    settled.push(...texts)
  }

  await load()
  const { DatabaseSync } = await import('node:sqlite')
  using db = new DatabaseSync(variables.DATABASE)
  db.exec(`pragma busy_timeout = 5000; ${AUDIT}`)
  const earlier = requests.length

  const reloaded = held(['Try ', 'sencha.'])
  replies.push(reloaded)
  await send('Which tea?')
  await shows('Which tea?', 'Try ')
  await load()
  await shows('Which tea?', 'Try ')
  reloaded.go()
  await ends('Which tea?', 'Try sencha.')

  replies.push(held(['It began ', 'in China.']))
  await send('Its history?')
  await shows('Its history?', 'It began ')
  await click('Stop')
  await ends('Its history?', 'It began ')
  await until('the end of the request', () => requests.at(-1)!.isAborted)

  const broken = held(['Boil ', 'it.'], { fault: 'reset' })
  replies.push(broken, { tokens: ['Use 70 °C.'] })
  await send('How hot?')
  await shows('How hot?', 'Boil ')
  broken.go()
  await ends('How hot?', 'Use 70 °C.')
  assert.match(requests.at(-1)!.body, /It began /)

  // The approval outlasts a reload. The worker is replaced between the order and the end of the answer.
  const interrupted = held(['It is ', 'lost.'], { fault: 'reset' })
  replies.push({ tokens: ['One tin?'], calls: [['order', { tea: 'sencha' }]] }, interrupted)
  replies.push({ tokens: ['It is on its way.'] })
  const order = (state: string) => ['Order it.', 'One tin?', `Order {"tea":"sencha"}: ${state}`]
  await send('Order it.')
  await shows(...order('approval-requested'))
  await load()
  await page.getByRole('button', { name: 'Approve' }).dblclick()
  await shows(...order('output-available'), 'It is ')
  await load()
  await shows(...order('output-available'), 'It is ')
  const stopped = firstWorker[Symbol.asyncDispose]()
  await until('the drain', () => /stopping/i.test(firstWorker.output()))
  interrupted.go()
  await stopped
  await using _secondWorker = await backend.deploy('You sell fine tea.')
  await ends(...order('output-available'), 'It is on its way.')
  assert.match(requests.at(-1)!.body, /You sell fine tea/)

  await load()
  await ends()
  const { messages } = db.prepare("select messages from chats where id = 'demo/tea'").get()!
  assert.deepEqual(linesOf(JSON.parse(String(messages))), [
    ...settled.slice(0, 7),
    'One tin? [order output-available] It is on its way.'
  ])
  const count = (kind: string) => db.prepare('select count(*) as n from writes where kind = ?').get(kind)!.n
  // Each of the five turns saves its question and its answer. Only the two broken answers were asked for again.
  assert.deepEqual([count('order'), count('save'), requests.length - earlier, errors], [1, 10, 7, []])
}
