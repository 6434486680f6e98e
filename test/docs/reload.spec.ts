/** Edits a handler under the `node --watch` of docs/recipes.md, while its job runs. */

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode } from '../../src/index.ts'
import { freePort } from '../kit/free-port.ts'
import { sourceProject } from '../kit/project.ts'
import { recipeBlocks, startNode } from './recipe-process.ts'

const RELOADS = 2

/** The page's model, except that its second call ignores the signal and never ends before the last edit. */
const modelOf = (edit: number): string => `const model = async (prompt) => {
  console.log('edit ${edit} is asked', prompt)
  if (prompt !== 'tea' && ${edit < RELOADS}) await new Promise(() => setInterval(() => {}, 1_000))
  return '${edit}:' + prompt
}`

describe('the recipe for development [slow]', () => {
  it('continues a job with the edited code after each reload, and after a syntax error', async function () {
    this.timeout(300_000)
    const [worker] = recipeBlocks('A backend with three voters')
    const [dev, command] = recipeBlocks('Development with reloads')
    const address = `127.0.0.1:${await freePort()}`
    await using project = await sourceProject()
    const save = (model: string) =>
      writeFile(join(project.path, 'worker.mjs'), worker!.replace(/^const model.*/m, model))
    await save(modelOf(0))
    await writeFile(join(project.path, 'dev.mjs'), dev!.replace('127.0.0.1:4001', address))
    await using watcher = startNode(project.path, command!.trim().split(' ').slice(1))

    await using web = await createNode({ bootstrap: [address] })
    const front = await web.agent('front')
    const options = { type: 'write', durable: 'replicated', maxRetries: 0, timeout: 60_000 } as const
    const { id } = await front.send('writer', 'tea', options)
    const result = web.jobs.result('writer', id, { timeout: 240_000 })
    result.catch(() => {})
    for (let edit = 1; edit <= RELOADS; edit++) {
      await watcher.prints(`edit ${edit - 1} is asked 0:tea`)
      if (edit === 2) {
        await save('const model = (')
        await watcher.prints('Waiting for file changes')
      }
      await save(modelOf(edit))
    }
    assert.equal(await result, `${RELOADS}:0:tea`)
    assert.deepEqual(watcher.output.match(/edit \d is asked tea/g), ['edit 0 is asked tea'])
    // An interrupted job continues as soon as a worker is back. After a crash, its lease would have to expire first.
    const { history } = (await web.jobs.get('writer', id))!
    assert.deepEqual(
      history!.map(({ outcome }) => outcome),
      ['interrupted', 'interrupted', 'succeeded']
    )
  })
})
