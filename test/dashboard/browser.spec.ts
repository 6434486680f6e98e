import assert from 'node:assert/strict'
import type { Locator, Page } from 'playwright-core'
import { Phoenix, within } from '../cli/phoenix.ts'
import { launchBrowser } from '../kit/browser.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { type HostProcess, hostProcess } from '../kit/host-process.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

type Script = typeof import('./scripts.ts')

const SCRIPT = new URL('./scripts.ts', import.meta.url)
const MARKUP = '<img src=x onerror=alert(1)>'
const BACK = `back${MARKUP}`

/** The tests share one browser and one mesh, and run in order: the last ones stop its nodes. */
needs('chromium').describe('the dashboard in a browser [slow]', () => {
  const stack = new AsyncDisposableStack()
  const errors: string[] = []
  let front: HostProcess<Script>
  let middle: HostProcess<Script>
  let back: HostProcess<Script>
  let dataDir: string
  let command: Phoenix
  let url: string
  let page: Page

  const open = (fragment: string) => page.goto(`${url}#/${fragment}`)
  const card = (name: string) => page.getByRole('region', { name, exact: true })
  const row = (text: string, within: Page | Locator = page) => within.getByRole('row').filter({ hasText: text })
  const button = (name: string, within: Page | Locator = page) => within.getByRole('button', { name, exact: true })
  const marker = (label: string) => card('Map').getByLabel(label, { exact: true })

  async function startFront(bootstrap: string[]): Promise<void> {
    front = stack.use(await hostProcess<Script>(SCRIPT, { name: 'front', region: 'west', zone: 'west-a', bootstrap }))
    await front.call('serveCommands', dataDir)
  }

  before(async () => {
    dataDir = stack.use(await temporaryFolder()).path
    // The seed is the node that survives every test. Any other would be unjoined once it is alone, and could admit no new node.
    middle = stack.use(await hostProcess<Script>(SCRIPT, { name: 'middle', region: 'west' }))
    const bootstrap = middle.addresses
    await startFront(bootstrap)
    back = stack.use(await hostProcess<Script>(SCRIPT, { name: BACK, region: 'east', bootstrap }))
    command = new Phoenix(['dashboard', '--data', dataDir], { cwd: dataDir })
    stack.defer(async () => void (await command.stop('SIGKILL')))
    await Promise.all([middle.call('middle', MARKUP), back.call('back', MARKUP)])
    const hosts = [front, middle, back]
    const voters = hosts.map(({ peerId }) => peerId)
    await Promise.all([front.call('front'), ...hosts.map((host) => host.call('joinGroup', voters))])
    ;[url] = await command.printed(/^http:\S+(?=\n)/)
    page = await stack.use(await launchBrowser()).newPage({ colorScheme: 'light' })
    page.setDefaultTimeout(60_000)
    page.on('pageerror', (error) => errors.push(String(error)))
    page.on('console', (message) => /Content Security|Trusted/.test(message.text()) && errors.push(message.text()))
  })

  afterEach('nothing was thrown, blocked or rendered as markup', async () => {
    assert.deepEqual(errors.splice(0), [])
    assert.equal(await page.locator('main img').count(), 0)
  })

  after(() => stack.disposeAsync())

  it('shows the nodes by region, with their agents and links', async () => {
    await page.goto(url)
    for (const name of ['front', 'middle', BACK]) await marker(`${name}: Up`).waitFor()
    assert.deepEqual(await page.locator('.region text').allTextContents(), ['east', 'west'])
    await row(BACK, card('Nodes')).getByText('shipping, stock').waitFor()
    await row('tcp', card('Links')).nth(2).waitFor()
  })

  it('is usable by keyboard, and keeps the selection and the theme over a reload', async () => {
    await marker(`${BACK}: Up`).focus()
    await page.keyboard.press('ArrowRight')
    await page.keyboard.press('Enter')
    await card('middle').getByText(middle.peerId).waitFor()
    const background = () => page.evaluate('getComputedStyle(document.body).backgroundColor')
    assert.equal(await background(), 'rgb(245, 246, 248)')
    await page.getByLabel('Theme').selectOption('dark')
    await page.reload()
    await card('middle').getByText(middle.peerId).waitFor()
    assert.equal(await background(), 'rgb(14, 17, 23)')
    await page.keyboard.press('2')
    await row('clerk').waitFor()
    await page.keyboard.type('/stoc')
    await row('clerk').waitFor({ state: 'detached' })
    await row('stock').waitFor()
  })

  it('sends a request from a contract, explains it and shows its trace across three nodes', async () => {
    await open('agents?name=clerk')
    await card('Contract').getByText('{ item: string }').waitFor()
    await card('Contract').getByText(MARKUP).waitFor()
    const data = page.getByLabel('Data as JSON')
    assert.deepEqual(JSON.parse(await data.inputValue()), { item: '' })
    for (const [text, error] of [
      ['{ item', 'ERR_MALFORMED'],
      ['{ "item": 1 }', 'ERR_VALIDATION']
    ] as const) {
      await data.fill(text)
      await button('Send').click()
      await page.getByRole('alert').getByText(error).waitFor()
    }
    await data.fill(JSON.stringify({ item: MARKUP }))
    await button('Send').click()
    assert.equal(await page.locator('.reply').textContent(), `{\n  "item": "${MARKUP}",\n  "left": ${2n ** 64n}\n}`)
    await row('transport').getByText('tcp', { exact: true }).waitFor()

    await page.getByRole('link', { name: 'Trace', exact: true }).click()
    const spans = page.locator('button.span')
    await spans.nth(3).waitFor()
    assert.deepEqual(await spans.locator('.node-name').allTextContents(), ['front', 'middle', 'middle', BACK])
    assert.deepEqual(await spans.locator('.operation-name').allTextContents(), [
      'request clerk',
      'process clerk',
      'request stock',
      'process stock'
    ])
    await spans.nth(3).click()
    await page.getByText('Handler time').waitFor()
    await button('Zoom to this span').click()
    await button('Zoom out').waitFor()
    assert.match((await spans.first().locator('.bar').getAttribute('style'))!, /left: -/)
    await open('traces?destination=clerk&failed=true')
    await row('ERR_VALIDATION').waitFor()
  })

  it('tails a topic and shows the lag of its subscriber', async () => {
    await open('topics')
    await row('clerk').getByRole('link', { name: 'Tail' }).click()
    await page.getByText('Listening').waitFor()
    for (const data of [MARKUP, 'second']) await front.call('publish', data)
    await row('news.today', card('Live tail')).getByText(MARKUP).waitFor()
    await row('clerk').getByRole('cell').nth(5).getByText('2', { exact: true }).waitFor()
    await open('topics?tail=a..b')
    await page.getByRole('alert').getByText('ERR_INVALID_TOPIC').waitFor()
  })

  it('shows pipelines and Raft groups', async () => {
    await open('pipelines')
    await card('intake').getByText('1 completed').waitFor()
    await card('intake').getByRole('link', { name: 'stock' }).waitFor()
    await open('groups')
    await card('config').getByText('3 of 3 voters report').waitFor()
    await card('config').getByText('leader', { exact: true }).waitFor()
  })

  it('replays dead letters, and drops one after confirmation', async () => {
    for (const parcel of ['first', 'second', 'third', 'fourth']) await front.call('ship', parcel)
    await open('topology')
    await card('Needs attention').getByText('4 dead letters').click()
    await row(MARKUP).nth(3).waitFor()
    const id = await page
      .getByText(/^Message [0-9a-f-]{36}$/)
      .first()
      .textContent()
    await open('traces')
    await page.getByLabel('Filter, or paste an ID').fill(id!)
    await page.getByRole('heading', { name: 'send shipping' }).waitFor()
    await open('dead-letters')
    await back.call('repair')
    await button('Replay').first().click()
    await button('Drop all 3').click()
    await page.keyboard.press('Escape')
    await button('Drop').first().click()
    await button('Drop permanently').click()
    await button('Replay all 2').click()
    await button('Send again').click()
    await page.getByText('No dead letters').waitFor()
    await until('the replays', async () => (await back.call('parcels')).length >= 3)
    assert.deepEqual(await back.call('parcels'), ['fourth', 'first', 'second'])
  })

  it('shows a silent node as reconnecting, also once it is declared dead', async () => {
    await open('topology')
    middle.freeze()
    try {
      await card('Recent changes').getByText('middle failed').waitFor()
      await marker('middle: Reconnecting').waitFor()
      await card('Needs attention').getByText('middle is unreachable, and its calls wait').waitFor()
      const peers = async (...flags: string[]) => (await within(['peers', '--data', dataDir, ...flags])).stdout
      assert.match(await peers(), /middle .* reconnecting/)
      assert.match(await peers('--json', '--all'), /"reconnecting": ?true/)
      assert.doesNotMatch(await peers('--json'), /middle/)
    } finally {
      middle.thaw()
    }
    await marker('middle: Up').waitFor()
  })

  it('turns a killed node red', async () => {
    await open('topology')
    await marker(`${BACK}: Up`).waitFor()
    await back.kill()
    await marker(`${BACK}: Failed`).waitFor()
    assert.equal(await page.evaluate("getComputedStyle(document.querySelector('.node .dot')).fill"), 'rgb(229, 72, 77)')
    await card('Needs attention').getByText(`${BACK} failed`).waitFor()
    await card('Needs attention').getByText('config has lost its voter').waitFor()
    await row(BACK, card('Nodes')).getByText('shipping, stock').waitFor()
    await card('Recent changes').getByText(`${BACK} failed`).waitFor()
  })

  it('reports a lost connection, and recovers when its node restarts', async () => {
    await front.kill()
    await page
      .getByRole('alert')
      .getByText(/No node is running.*--bootstrap\. This page/)
      .waitFor()
    await startFront(middle.addresses)
    await page.getByRole('status').getByText('Live').waitFor()
    await marker('middle: Up').waitFor()
    assert.equal((await command.stop()).code, 0)
    await page.getByRole('alert').getByText('The dashboard server does not answer').waitFor()
  })
})
