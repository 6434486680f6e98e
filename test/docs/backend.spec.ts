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
  needs('bash', 'curl').it('runs jobs from a command, a schedule and HTTP, and mails each post', async function () {
    this.timeout(400_000)
    let page = readRepositoryFile('docs/recipes.md')
    for (const port of ['4001', '4002', '4003', '8080']) page = page.replaceAll(`:${port}`, `:${await freePort()}`)
    const blocksOf = (heading: string) => fences(page).filter(({ section }) => section === heading)
    const [module, start, submit] = blocksOf('A backend with three voters')
    const [startGateway, post] = blocksOf('Job status and progress over HTTP')

    await using folder = await temporaryFolder()
    await writeFile(join(folder.path, 'worker.mjs'), module!.text)
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('PHOENIX_')))
    await using servers = new Terminal(folder.path, env)
    await using shell = new Terminal(folder.path, env)
    const npx = { command: `npx() { '${process.execPath}' '${MAIN}' "\${@:2}"; }`, lines: [] }
    for (const terminal of [servers, shell]) await terminal.type(npx)

    servers.start({ command: `${start!.text}${startGateway!.text}wait`, lines: [] })
    for (const voter of [1, 2, 3]) await servers.prints(`talk to it: … voter-${voter}`)
    for (const command of typed(submit!.text)) await shell.type(command)
    await servers.prints('mailed <<tea>>')

    await shell.type({ command: 'npx phoenix jobs schedules run nightly --data voter-1', lines: [] })
    await servers.prints('mailed <<news>>')

    await servers.prints('…http://127.0.0.1:…')
    for (const command of typed(post!.text)) await shell.type(command)
    await servers.prints('mailed <<coffee>>')
  })
})
