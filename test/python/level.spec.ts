import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { incompatible, PROTOCOL_LEVEL, RELEASE } from '../../protocols/level.ts'
import { COMMITS, releaseRoot } from '../../scripts/release.ts'
import { importFrom } from '../../scripts/upgrade/fixtures.ts'
import { needs, packagePython } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { Site } from './site.ts'

const WORKER = join(import.meta.dirname, 'programs/any_level.py')
const TRANSPORTS = ['channel', 'routes']
const GATEWAY_WITHOUT_LEVEL = incompatible('The gateway', { level: 0 }, 'this Python worker').message

/** Runs a worker to its end, and checks that it has failed with this message before it served. */
async function assertRefused(site: Site, url: string, message: string, env: object, root = ROOT): Promise<void> {
  for (const TRANSPORT of TRANSPORTS) {
    const worker = site.python(WORKER, url, { root, env: { ...env, TRANSPORT } })
    assert.equal(await worker.closed, 1, worker.log)
    assert.ok(worker.log.endsWith(`MeshError: ERR_INCOMPATIBLE: ${message}\n`), worker.log)
    assert.doesNotMatch(worker.log, /Serving agent|slower HTTP/)
    assert.deepEqual(site.node.agents('levelled'), [])
  }
}

needs('package-python').describe('the protocol level of the Python package', function () {
  this.timeout(300_000)

  it('is that of the nodes, and so is its version [fast]', async () => {
    const program = `
import phoenix_mesh, phoenix_mesh._level as level
print(level.PROTOCOL_LEVEL, phoenix_mesh.__version__, level.gateway_without_level().message)`
    const cwd = join(ROOT, 'python')
    const printed = execFileSync(packagePython(), ['-B', '-c', program], { cwd, encoding: 'utf8' })
    assert.equal(printed, `${PROTOCOL_LEVEL} ${RELEASE} ${GATEWAY_WITHOUT_LEVEL}\n`)
    assert.ok((await readFile(join(cwd, 'pyproject.toml'), 'utf8')).includes(`\nversion = "${RELEASE}"\n`))
  })

  needs('git', 'tar').it('separates it from any other level, in both directions [slow]', async () => {
    const root = releaseRoot(COMMITS['0.5.0'])
    await using site = await Site.start()
    const { url } = await site.gateway()
    await assertRefused(
      site,
      url,
      incompatible('The worker sent no "level", so it', { level: 0 }, 'this gateway').message,
      {},
      root
    )
    const next = { level: PROTOCOL_LEVEL + 1, release: RELEASE }
    const message = incompatible('The worker', next, 'this gateway').message
    await assertRefused(site, url, message, { LEVEL: String(next.level) })

    const { createNode } = await importFrom(root)
    const transports = { http2: { listen: '127.0.0.1:0' } }
    await using released = await createNode({ listen: ['/ip4/127.0.0.1/tcp/0'], logger: false, transports })
    await assertRefused(site, released.endpoints[0]!, GATEWAY_WITHOUT_LEVEL, {})
    assert.deepEqual(released.agents('levelled'), [])
  })
})
