/** A mock model: `node model.ts`. It takes a JSON list of prompts, and repeats them word by word. */
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

createServer(async (request, response) => {
  const prompts = await json(request).catch(() => 'nothing')
  for (const word of `You said: ${[prompts].flat().join(' ')}`.split(/(?= )/)) {
    response.write(word)
    await sleep(200)
  }
  response.end()
}).listen(9000, '127.0.0.1')
