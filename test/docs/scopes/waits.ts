export declare const data: { topic: string }
export declare function model(prompt: string): Promise<string>
export declare function mail(text: string): Promise<void>
