export declare function mail(text: string): Promise<void>
