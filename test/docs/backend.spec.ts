/** Builds the backend of docs/recipes.md from real processes, with the page's own module and commands. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { MAIN } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { needs } from '../kit/programs.ts'
import { Terminal, typed } from '../kit/terminal.ts'

describe('the backend of the recipes [slow]', () => {
  needs('bash').it('runs a job and its schedule, and handles the publication of each', async function () {
    this.timeout(400_000)
    let page = readRepositoryFile('docs/recipes.md')
    for (const port of ['4001', '4002', '4003']) page = page.replaceAll(`:${port}`, `:${await freePort()}`)
    const [module, start, submit] = fences(page).filter(({ section }) => section === 'A backend with three voters')

    await using folder = await temporaryFolder()
    await writeFile(join(folder.path, 'worker.mjs'), module!.text)
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('PHOENIX_')))
    await using servers = new Terminal(folder.path, env)
    await using shell = new Terminal(folder.path, env)
    const npx = { command: `npx() { '${process.execPath}' '${MAIN}' "\${@:2}"; }`, lines: [] }
    for (const terminal of [servers, shell]) await terminal.type(npx)

    servers.start({ command: `${start!.text}wait`, lines: [] })
    await servers.prints('talk to it: … voter-1')
    for (const command of typed(submit!.text)) await shell.type(command)
    await servers.prints('mailed <<tea>>')

    await shell.type({ command: 'npx phoenix jobs schedules run nightly --data voter-1', lines: [] })
    await servers.prints('mailed <<news>>')
  })
})
