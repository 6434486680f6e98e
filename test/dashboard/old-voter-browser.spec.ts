import assert from 'node:assert/strict'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { localSession } from '../../src/cli/session.ts'
import { startDashboard } from '../../src/dashboard/server.ts'
import { createNode } from '../../src/index.ts'
import { launchBrowser } from '../kit/browser.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'

needs('chromium', 'git', 'tar').describe('the Jobs view with a voter of 0.2.0 [slow]', () => {
  it('keeps what that release offers, and says why the rest is unavailable', async function () {
    this.timeout(240_000)
    const release = await importRelease(releaseRoot(RELEASE_0_2))
    await using folder = await temporaryFolder()
    await using voter = await release.createNode({ logger: false, dataDir: folder.path, controlPlane: { expect: 1 } })
    await using node = await createNode({ logger: false, bootstrap: voter.multiaddrs.map(String) })
    await node.agent('worker', { receive: () => Promise.reject(new Error('broken')) })
    const front = await node.agent('front')
    await front.send('worker', 1, { id: 'old', durable: 'replicated', maxRetries: 0, timeout: 90_000 })
    const connect = async () => localSession(node, new AbortController().signal)
    await using dashboard = await startDashboard({ host: '127.0.0.1', port: 0, connect })
    await using browser = await launchBrowser()
    const page = await browser.newPage()
    page.setDefaultTimeout(90_000)
    const button = (name: string) => page.getByRole('button', { name, exact: true })
    const card = (name: string) => page.getByRole('region', { name, exact: true })
    const reason = 'on every voter'

    await page.goto(dashboard.url)
    await page.getByRole('link', { name: 'worker has 1 failed job' }).click()
    await card('Failed jobs by error').getByText(reason).waitFor()
    await button('Purge all matching jobs').click()
    await page.getByRole('dialog').getByText(reason).waitFor()
    assert.ok(await button('Purge jobs').isDisabled())
    await page.keyboard.press('Escape')
    await page.getByLabel('Find jobs by ID prefix').fill('old')
    await page.getByText('Only the complete ID was searched').waitFor()
    await card('Replicated jobs').getByRole('link', { name: 'old' }).click()
    await card('Timeline').getByText(reason).waitFor()
    await button('Retry old').click()
    await page.getByText('1 job queued again.').waitFor()
  })
})
