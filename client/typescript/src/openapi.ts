// Generated from /v1/openapi.json by `client/typescript/check generate`. Do not edit.

export interface paths {
    "/v1/aliases": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists all aliases, ordered by name. */
        get: operations["ListAliases"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/aliases/{alias}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns one alias. ALIAS_NOT_FOUND if it does not exist. */
        get: operations["GetAlias"];
        /** @description Creates an alias, or switches it to another collection in one step. Every call accepts an alias in place of the name of its collection, except those that create, change or delete collections. The rights to an alias are those to its collection. This coordinator follows at once, others within about a second. */
        put: operations["SetAlias"];
        post?: never;
        /** @description Deletes an alias. The collection stays. */
        delete: operations["DeleteAlias"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the state of the cluster. Asks every shard node; nodes that do not answer are listed as unreachable. */
        get: operations["GetClusterStatus"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/group-count": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /** @description Sets the number of shard groups. The cluster then adds or empties groups and moves slots in the background; GetClusterStatus and ListMoves show the progress. */
        put: operations["SetGroupCount"];
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/moves": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists replicas that are moving between nodes, at most one of each group, and slots that are moving between groups. */
        get: operations["ListMoves"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/moves/pause": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Pauses all moves of replicas and slots until ResumeMoves. Unfinished moves stay as they are. */
        post: operations["PauseMoves"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/moves/resume": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Resumes moves of replicas and slots. */
        post: operations["ResumeMoves"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/nodes/{node}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /** @description Removes a drained node from the cluster for good. It can only return as a new node with an empty data folder. */
        delete: operations["RemoveNode"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/nodes/{node}/drain": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Starts to move everything off a node. The state of the node shows when it is drained. */
        post: operations["DrainNode"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/nodes/{node}/undrain": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Lets a draining or drained node hold replicas again. */
        post: operations["UndrainNode"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists collections, ordered by name. */
        get: operations["ListCollections"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns one collection. */
        get: operations["GetCollection"];
        /** @description Creates a collection. ALREADY_EXISTS if the name is taken, unless it was taken by a call with the same request id. */
        put: operations["CreateCollection"];
        post?: never;
        /** @description Deletes a collection and every image in it. After it returns, no write to the collection can succeed. COLLECTION_IN_USE if it has an alias. */
        delete: operations["DeleteCollection"];
        options?: never;
        head?: never;
        /** @description Changes the settings that the request has. */
        patch: operations["UpdateCollection"];
        trace?: never;
    };
    "/v1/collections/{collection}/backup": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns some of the images of a snapshot. BACKUP_EXPIRED if it was not read for two minutes, or if its node was restarted: the backup of the group must then begin again. */
        get: operations["ReadBackup"];
        put?: never;
        /** @description Starts a snapshot of a collection in each shard group. It can be read while writes continue. */
        post: operations["BeginBackup"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/compare/{reference}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Goes through a collection in pages, and lists the images that have copies in another one. Needs no job, and stores nothing. */
        get: operations["CompareCollections"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/count": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Counts the images that satisfy a filter, in total and for each value of some attributes. */
        get: operations["CountImages"];
        put?: never;
        /** @description Counts the images that satisfy a filter, in total and for each value of some attributes. */
        post: operations["CountImagesByBody"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/delete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Deletes images by id. Ignores ids that do not exist. */
        post: operations["DeleteImages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/delete-matching": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Starts a job that deletes the images that satisfy a filter, and waits up to two seconds for it to end. The job is queued behind the collection's earlier updates and deletions by filter. */
        post: operations["DeleteMatchingImages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/duplicates": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists the groups that the latest job has found, in the order of their ids. */
        get: operations["ListDuplicates"];
        put?: never;
        /** @description Starts a job that puts the duplicates of a collection into groups. The result covers every write that was acknowledged before this request, so the job is queued if another one is running; requests share a job that is still queued. The job only looks at images that are new or changed since the previous job. */
        post: operations["FindDuplicates"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/duplicates/decisions": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Stores decisions about images of groups. They last until they are reset, or the image gets another picture. */
        post: operations["DecideDuplicates"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/duplicates/search": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the stored copies of one picture. Needs no job, and stores nothing. */
        get: operations["SearchDuplicatesOfImage"];
        put?: never;
        /** @description Returns the stored copies of one picture. Needs no job, and stores nothing. */
        post: operations["SearchDuplicates"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/embed": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Returns the embeddings of up to 64 pictures or texts, and stores nothing. Each has its own outcome. */
        post: operations["Embed"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/fields": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Adds a field: another model (`omma collection add-model`), regions, or a computed value. Unless callers supply it, a job backfills it from the thumbnails or from its input while the collection answers. Once every image has a new VECTOR, that becomes the default, unless one was chosen meanwhile. If the collection has the field already, this starts its job again, unless that is running. FIELD_EXISTS if the name is that of another field. */
        post: operations["AddField"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/fields/{field}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /** @description Drops a field. Its values are deleted within seconds, and so is its model if no other field uses that and the caller may delete models. FIELD_IN_USE if a projection or a subscription needs it, or if it is the default and no other field of a model is ready to take its place. */
        delete: operations["DropField"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/fields/{field}/weights": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the projection of a field, with its weights. */
        get: operations["GetFieldWeights"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/get": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Returns up to 1000 images. Omits those that do not exist, and names those that do not fit into the answer's 4 MiB. */
        post: operations["BatchGetImages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/images": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists images in pages, ordered by id, by the time when they were first stored, or by an attribute. The pages contain every image exactly once that exists the whole time, and whose attribute of the order keeps its value. */
        get: operations["ListImages"];
        put?: never;
        /** @description Stores a few images and answers once for all of them. Each image has its own outcome. Shortly before the deadline (30 s if the call has none), the pictures that are done are stored, and the others get OVERLOADED: send those again, or repeat the request, which goes on with them. If none is done, the call fails with that error. */
        post: operations["UpsertImages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/images/{id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns one image. NOT_FOUND if it does not exist. */
        get: operations["GetImage"];
        /** @description Stores one image, or replaces the one with its id. */
        put: operations["UpsertImage"];
        post?: never;
        /** @description Deletes one image. */
        delete: operations["DeleteImage"];
        options?: never;
        head?: never;
        /** @description Sets and removes attributes of one image. */
        patch: operations["UpdateImage"];
        trace?: never;
    };
    "/v1/collections/{collection}/images/{id}/original": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the picture of an image at the size of a screen, as a JPEG. This needs `omma serve --originals`. */
        get: operations["GetOriginal"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/images/{id}/thumbnail": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the thumbnail of an image, as a JPEG. */
        get: operations["GetThumbnail"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/ingest": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Stores a stream of images. Each is answered when it is durable, in any order. Images with the same id are written in the order in which they were sent. A bad image gets an error and does not end the stream. The server stops reading while too many images are unanswered. It may end the stream early with UNAVAILABLE, if it shuts down or the connection is too old: send the unanswered images again on a new stream. */
        post: operations["IngestImages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/learn": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Fits a linear projection that brings images with the same label together, and tries it on images and on classes that it has held back. If it is better, it is added as by AddField. This takes some seconds. */
        post: operations["LearnProjection"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/list": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Lists images in pages, ordered by id, by the time when they were first stored, or by an attribute. The pages contain every image exactly once that exists the whole time, and whose attribute of the order keeps its value. */
        post: operations["ListImagesByBody"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/recommend": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Finds images for somebody who has liked these and disliked those. The likes are clustered into interests, and each interest gets its share of the hits. */
        post: operations["Recommend"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/restore": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Creates a collection with the settings, fields and subscriptions of a backup. If it exists with these settings and fields, it gets the default field and the subscriptions that it lacks; with others, COLLECTION_EXISTS. After RestoreImages, call AddField for each field that is backfilling. */
        post: operations["RestoreCollection"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/restore/images": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Stores images exactly as they were. They replace other images with the same ids. Limits of ids and attributes that flags have lowered do not apply, because the images may be older than the flags. */
        post: operations["RestoreImages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/search": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Answers one query with a page of hits. */
        get: operations["SearchByParameters"];
        put?: never;
        /** @description Answers one query with a page of hits. */
        post: operations["Search"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/search/batch": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Answers up to 64 queries. Each has its own outcome. Those whose hits do not fit into the answer's 4 MiB get MESSAGE_TOO_LARGE: send each of them to Search. */
        post: operations["BatchSearch"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/subscriptions": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists the subscriptions of a collection, the oldest first. */
        get: operations["ListSubscriptions"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/subscriptions/{subscription}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /** @description Creates a subscription. After it returns, each put or update that creates or changes a matching image makes exactly one event. Restores make none. SUBSCRIPTION_EXISTS if the name is taken. */
        put: operations["CreateSubscription"];
        post?: never;
        /** @description Deletes a subscription and its events. */
        delete: operations["DeleteSubscription"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/subscriptions/{subscription}/events": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the next events after a cursor. Those of all acknowledged writes are there. */
        get: operations["ListEvents"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/subscriptions/{subscription}/stream": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Sends the events after a cursor, and then each new one. The first message comes at once, and one at least every 15 seconds. If the stream ends, call again with the last cursor. */
        get: operations["FollowEvents"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/update": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Sets and removes attributes of stored images, and leaves all else as it is. Each update is atomic and has its own outcome, so concurrent updates of different attributes all take effect. */
        post: operations["UpdateAttributes"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/update-matching": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Starts a job that sets and removes attributes of the images that satisfy a filter, and waits up to two seconds for it to end. The job is queued behind the collection's earlier updates and deletions by filter. */
        post: operations["UpdateMatchingImages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/jobs": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists the jobs that have not ended and the latest 100 that have, the newest first. */
        get: operations["ListJobs"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/jobs/{job_id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns one job. JOB_NOT_FOUND if it does not exist, or ended long ago. */
        get: operations["GetJob"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/jobs/{job_id}/cancel": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Ends a job for good, as PauseJob pauses it. What it has done stays done. */
        post: operations["CancelJob"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/jobs/{job_id}/pause": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Pauses a job until ResumeJob. Each shard group finishes its step first, which takes about two seconds. JOB_ENDED if the job is done or cancelled. Only admins control backfills. */
        post: operations["PauseJob"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/jobs/{job_id}/resume": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Resumes a job where it was paused, or where it has failed. Here, as in PauseJob and CancelJob, a repeated request returns the job as it is now. */
        post: operations["ResumeJob"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/jobs/{job_id}/skipped": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists the images that a job has skipped and that are still so, ordered by id. It needs the right to read them. */
        get: operations["ListSkippedImages"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/model-files": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Uploads a part of a model's file. A call without data only asks how much of the file the cluster has. Files that no model has are deleted after an hour. */
        post: operations["UploadModelFile"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/models": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists the cluster's models, ordered by name. */
        get: operations["ListModels"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/models/{model}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /** @description Lets the shard nodes get, check and load a model. Call it again until the answer has the model: it then belongs to the cluster. UNUSABLE_MODEL if a node cannot run it or has too little memory; MODEL_EXISTS if another one has its name. */
        put: operations["LoadModel"];
        post?: never;
        /** @description Deletes a model that no field uses. A model also goes when an admin of all collections drops its last field. */
        delete: operations["DeleteModel"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
}
export type webhooks = Record<string, never>;
export interface components {
    schemas: {
        /** @description A named set of images. */
        AddFieldResponse: {
            /** Format: date-time */
            create_time?: string;
            /**
             * @description Name of the field that searches use unless they name others.
             * @default
             */
            default_field?: string;
            /**
             * @description Changes with every image that is added, changed or deleted: if it is the same as before, so are all images. Only
             *     returned by GetCollection, and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description Name of the field of embeddings that name none: the first VECTOR that the collection was created with, whichever is the
             *     default, so that those of two models never mix. Empty once that is dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description Images expire at the time in this attribute: they are no longer found from then on, and deleted soon after. Images
             *     without the attribute do not expire. A write that sets it to anything but a timestamp is rejected.
             *     At most 256 bytes. Empty: no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description Its schema: 1 to 16 fields, the oldest first. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description Number of images in all shard groups. Only present if one collection is read.
             */
            image_count?: number;
            /**
             * Format: uint64
             * @description The job that backfills the field; 0 if callers supply it.
             */
            job_id: number;
            /**
             * @description Images keep where their pictures were taken: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * Format: uint64
             * @description Approximate memory of its indexes, ids and attributes in all shard groups; each replica takes as much. Present with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description URL of the original pictures, for people: "<https://…/{id}",> where {id} stands for the image's id. May be empty.
             * @default
             */
            image_url?: string;
            /**
             * @description Unspecified: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The recall that the index of each field has measured, by the field's name. It lacks the fields that are not measured yet. Only
             *     present if one collection is read.
             */
            recalls?: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description The share of the ten nearest images that its searches should find: 0.5 to 0.999. Each index measures itself against exact
             *     search, and chooses the least effort that reaches this. Absent: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant whose account is charged with all that the collection takes. Empty if it was created without credentials: then only
             *     the limits of the whole cluster apply.
             * @default
             */
            tenant?: string;
            /** @description Further attributes in which searches look for their words: up to 8 names of at most 64 bytes. See Hit.matches. */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description Size of all thumbnails; each replica stores as much. Present with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: uint64
             * @description Never reused, not even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description That of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description Its images have no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        /**
         * @description Whether the replicas of a group are equal.
         *     - "equal": All replicas that answered have the same applied index and the same digest.
         *     - "catching_up": The applied indexes differ, so the digests cannot be compared yet.
         *     - "different": The applied indexes are equal, but the digests differ: at least one replica is damaged.
         * @enum {string}
         */
        Agreement: "unspecified" | "equal" | "catching_up" | "different";
        /** @description Another name of a collection. */
        Alias: {
            /** @description The collection's own name. */
            collection: string;
            /** @description As the name of a collection. No collection has it. */
            name: string;
        };
        /** @description Number of images for each value of an attribute. Each string of a list counts separately. */
        AttributeCounts: {
            attribute: string;
            /**
             * @description There are more values than were asked for, or than fit into the answer.
             *     If a shard group has more than 1000, or more than 512 KiB of them, the counts may be too low.
             */
            truncated: boolean;
            /** @description Most frequent first. */
            values: components["schemas"]["ValueCount"][];
        };
        /** @description A change of the attributes of one stored image. */
        AttributeUpdate: {
            /**
             * @description Updates the image only if it satisfies this filter of up to 4 KiB, such as "revision < 7". Otherwise its error is
             *     CONDITION_NOT_MET.
             */
            condition?: components["schemas"]["Filter"];
            /**
             * @description File attributes to add or overwrite, except boxes: see NewImage.file_attributes. The image must have been stored as a picture.
             * @default {}
             */
            file_attributes?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description IMAGE_NOT_FOUND if there is no such image, or it has expired; with if_match, IMAGE_CHANGED.
             * @default
             */
            id?: string;
            /**
             * @description See NewImage.if_match.
             * @default
             */
            if_match?: string;
            /**
             * @description Names of up to 64 attributes to remove, none of them in set. The image need not have them.
             * @default []
             */
            remove?: string[];
            /**
             * @description Removes all attributes that are not in set.
             * @default false
             */
            remove_others?: boolean;
            /**
             * @description Attributes to add or overwrite. The limits of NewImage.attributes hold for all that the image has afterwards.
             * @default {}
             */
            set?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
        };
        /** @description A text, a number, a boolean, a list of texts, or a time. */
        AttributeValue: string | number | boolean | string[] | {
            /** Format: date-time */
            time: string;
        };
        /** @description A complete stored image. */
        BackupImage: {
            /**
             * @description See Image.content_digest.
             * @default
             */
            content_digest?: string;
            /**
             * Format: date-time
             * @description See Image.create_time.
             */
            create_time?: string;
            /**
             * @description See Image.id.
             * @default
             */
            id?: string;
            /**
             * @description Also those of the built-in fields.
             * @default []
             */
            values?: components["schemas"]["BackupValue"][];
        };
        /** @description All that the cluster knows of a collection besides its images. */
        BackupMetadata: {
            collection?: components["schemas"]["Collection"];
            /**
             * @description The oldest first. Their events are not kept.
             * @default []
             */
            subscriptions?: components["schemas"]["BackupSubscription"][];
        };
        /** @description A subscription with the embedding of its query. */
        BackupSubscription: {
            /**
             * @description Opaque.
             * @default
             */
            definition?: string;
        };
        /** @description The value of one field. */
        BackupValue: {
            /**
             * @description See Field.name.
             * @default
             */
            field?: string;
            /**
             * @description By the field's kind: an encoded EmbeddingsValue, AttributeValue or AttributesValue, or plain bytes.
             * @default
             */
            value?: string;
        };
        BatchGetImagesResponse: {
            /** @description In the order of the request, without those that do not exist. */
            images: components["schemas"]["Image"][];
            /** @description The last ids of the request, if the answer had no room for their images. They may well exist: ask for them again. */
            remaining_ids: string[];
        };
        BatchSearchResponse: {
            /** @description In the order of the request. */
            results: components["schemas"]["BatchSearchResult"][];
        };
        BatchSearchResult: {
            coverage?: components["schemas"]["Coverage"];
            error?: components["schemas"]["Failure"];
            /** @description Names of the fields that were compared. */
            fields?: string[];
            /** @description Best first: the verified ones, then by score, then by id, unless the query has a diversity. */
            hits?: components["schemas"]["Hit"][];
            /**
             * @description For each field that the search compares, filters by or groups by, the number of images in the collection that have no value
             *     for it, for example because a job has not computed it yet. Fields that all images have are omitted. The hits may be
             *     incomplete if this is not empty. The counts may be too high while slots move.
             */
            missing_counts?: {
                [key: string]: number;
            };
            /**
             * @description Attributes that have a value of the filter, but as a number instead of a string or the other way round, as with "price = '8'".
             *     Only set if no image satisfies the filter.
             */
            mistyped_attributes?: string[];
            /**
             * @description Empty if there are no more hits. A full page always has one, so the last page may be empty. It does not expire, any coordinator
             *     takes it, and it grows by 8 characters for each hit, and for each value by which hits are grouped.
             */
            next_page_token?: string;
            /** @description Absent unless the query text has a negation, or a date that was parsed: see Query.parse_dates. */
            reading?: components["schemas"]["Reading"];
            timings?: components["schemas"]["SearchTimings"];
            /** @description The page has fewer than k hits only because more would not fit into 4 MiB. The next page has the rest. */
            truncated?: boolean;
            /** @description Attributes that the filter needs and that no image has: they are probably misspelled. Only set if no image satisfies it. */
            unknown_attributes?: string[];
            /** @description Words of the query that the model does not know, and that the texts of no hit match. */
            unknown_words?: string[];
        };
        BeginBackupResponse: {
            /** @description See GetClusterStatusResponse.cluster_id. Uids of collections and epochs are only unique within a cluster. */
            cluster_id: string;
            group_backups: components["schemas"]["GroupBackup"][];
            /**
             * Format: uint64
             * @description Epoch of the cluster map during the snapshots.
             */
            map_epoch: number;
            /** @description The snapshots have the values of exactly these fields, whatever happens to the collection later. */
            metadata?: components["schemas"]["BackupMetadata"];
        };
        /** @description A rectangle in an upright picture, in fractions of its width and height: 0 to 1, from its top left corner. */
        BoundingBox: {
            /**
             * Format: float
             * @default 0
             */
            height?: number;
            /**
             * Format: float
             * @default 0
             */
            left?: number;
            /**
             * Format: float
             * @default 0
             */
            top?: number;
            /**
             * Format: float
             * @default 0
             */
            width?: number;
        };
        /** @description The box's left, top, width and height in fractions of the picture: as an object, as a list, or as a text with commas. */
        Box: components["schemas"]["BoundingBox"] | number[] | string;
        /** @description Long work on the images of a collection. */
        CancelJobResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The collection's own name. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description Images that the job has dealt with. May be too low if a shard node has failed meanwhile.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or cancelled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description Recent rate; 0 unless the job is running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description Why the job has failed. While it runs: why its latest steps failed, unless the cluster was only busy. It tries again.
             *     While it is queued: that the job it waits for is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description Approximate number of images that it has yet to deal with.
             */
            remaining_count: number;
            /** @description Covers all that the job has done so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description Images that it cannot deal with, or only in part: see ListSkippedImages. For duplicates, also those of earlier jobs.
             *     Those of an update are only counted.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        ClusterStatus: {
            cluster_id: string;
            /** @description Those that are connected to a shard node that answered. */
            encoder_nodes: components["schemas"]["EncoderNodeStatus"][];
            /**
             * Format: uint64
             * @description Increases with each change of the cluster map.
             */
            epoch: number;
            /** @description The metadata group (id 0) first, then the shard groups. */
            groups: components["schemas"]["GroupStatus"][];
            /** @description Moves are paused until ResumeMoves. */
            moves_paused: boolean;
            nodes: components["schemas"]["NodeStatus"][];
            /** @description The requests that this coordinator has answered since it started. */
            requests: components["schemas"]["RequestCount"][];
            /** @description Vector space of the model that the cluster was formed with. A node whose encoder has another one is not ready. */
            vector_space?: components["schemas"]["VectorSpace"];
            /** @description Version of the coordinator that answered. */
            version: string;
            /**
             * Format: uint32
             * @description Requested number of shard groups.
             */
            target_group_count: number;
        };
        /** @description A named set of images. */
        Collection: {
            /** Format: date-time */
            create_time?: string;
            /**
             * @description Name of the field that searches use unless they name others.
             * @default
             */
            default_field?: string;
            /**
             * @description Changes with every image that is added, changed or deleted: if it is the same as before, so are all images. Only
             *     returned by GetCollection, and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description Name of the field of embeddings that name none: the first VECTOR that the collection was created with, whichever is the
             *     default, so that those of two models never mix. Empty once that is dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description Images expire at the time in this attribute: they are no longer found from then on, and deleted soon after. Images
             *     without the attribute do not expire. A write that sets it to anything but a timestamp is rejected.
             *     At most 256 bytes. Empty: no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description Its schema: 1 to 16 fields, the oldest first. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description Number of images in all shard groups. Only present if one collection is read.
             */
            image_count?: number;
            /**
             * @description Images keep where their pictures were taken: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * Format: uint64
             * @description Approximate memory of its indexes, ids and attributes in all shard groups; each replica takes as much. Present with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description URL of the original pictures, for people: "<https://…/{id}",> where {id} stands for the image's id. May be empty.
             * @default
             */
            image_url?: string;
            /**
             * @description Unspecified: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The recall that the index of each field has measured, by the field's name. It lacks the fields that are not measured yet. Only
             *     present if one collection is read.
             */
            recalls?: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description The share of the ten nearest images that its searches should find: 0.5 to 0.999. Each index measures itself against exact
             *     search, and chooses the least effort that reaches this. Absent: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant whose account is charged with all that the collection takes. Empty if it was created without credentials: then only
             *     the limits of the whole cluster apply.
             * @default
             */
            tenant?: string;
            /** @description Further attributes in which searches look for their words: up to 8 names of at most 64 bytes. See Hit.matches. */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description Size of all thumbnails; each replica stores as much. Present with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: uint64
             * @description Never reused, not even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description That of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description Its images have no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        CompareCollectionsResponse: {
            /**
             * Format: uint32
             * @description Images that this page has looked for.
             */
            checked_count: number;
            /** @description Only those images of the page that have copies or other shots, ordered by id. */
            images: components["schemas"]["DuplicatesOfImage"][];
            /** @description Empty after the last page. */
            next_page_token: string;
            /**
             * Format: uint32
             * @description How many of them could not be compared fully, so that their duplicates may be missing. The cause can be in either
             *     collection: see SearchDuplicatesResponse.incomplete.
             */
            skipped_count: number;
        };
        /**
         * @description Which writes a read must see.
         *     - "unspecified": Same as CONSISTENCY_LINEARIZABLE.
         *     - "linearizable": Sees every write that was acknowledged to any client before the read began.
         *     - "session": Sees every write whose session token the request has.
         *     - "any": Reads from any replica, which may lag behind. The fastest, and works while a group has no leader.
         * @enum {string}
         */
        Consistency: "unspecified" | "linearizable" | "session" | "any";
        CountImagesResponse: {
            /** @description One for each attribute of the request. */
            attributes: {
                [key: string]: components["schemas"]["AttributeCounts"];
            };
            /** Format: uint64 */
            image_count: number;
            /** @description For each field in the filter or the counted attributes, the number of images that lack it: see SearchResponse.missing_counts. */
            missing_counts?: {
                [key: string]: number;
            };
            /** @description See SearchResponse.mistyped_attributes. */
            mistyped_attributes?: string[];
            /** @description Attributes that the filter needs and that no image has: they are probably misspelled. Only set if no image satisfies it. */
            unknown_attributes?: string[];
        };
        /** @description Which shard groups answered a query. */
        Coverage: {
            /** @description One entry for each group that did not answer. */
            failures: components["schemas"]["GroupFailure"][];
            /**
             * Format: uint32
             * @description Number of shard groups that answered.
             */
            successful_groups: number;
            /**
             * Format: uint32
             * @description Number of shard groups asked.
             */
            total_groups: number;
        };
        /** @description A named set of images. */
        CreateCollectionResponse: {
            /** Format: date-time */
            create_time?: string;
            /**
             * @description Name of the field that searches use unless they name others.
             * @default
             */
            default_field?: string;
            /**
             * @description Changes with every image that is added, changed or deleted: if it is the same as before, so are all images. Only
             *     returned by GetCollection, and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description Name of the field of embeddings that name none: the first VECTOR that the collection was created with, whichever is the
             *     default, so that those of two models never mix. Empty once that is dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description Images expire at the time in this attribute: they are no longer found from then on, and deleted soon after. Images
             *     without the attribute do not expire. A write that sets it to anything but a timestamp is rejected.
             *     At most 256 bytes. Empty: no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description Its schema: 1 to 16 fields, the oldest first. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description Number of images in all shard groups. Only present if one collection is read.
             */
            image_count?: number;
            /**
             * @description Images keep where their pictures were taken: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * Format: uint64
             * @description Approximate memory of its indexes, ids and attributes in all shard groups; each replica takes as much. Present with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description URL of the original pictures, for people: "<https://…/{id}",> where {id} stands for the image's id. May be empty.
             * @default
             */
            image_url?: string;
            /**
             * @description Unspecified: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The recall that the index of each field has measured, by the field's name. It lacks the fields that are not measured yet. Only
             *     present if one collection is read.
             */
            recalls?: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description The share of the ten nearest images that its searches should find: 0.5 to 0.999. Each index measures itself against exact
             *     search, and chooses the least effort that reaches this. Absent: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant whose account is charged with all that the collection takes. Empty if it was created without credentials: then only
             *     the limits of the whole cluster apply.
             * @default
             */
            tenant?: string;
            /** @description Further attributes in which searches look for their words: up to 8 names of at most 64 bytes. See Hit.matches. */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description Size of all thumbnails; each replica stores as much. Present with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: uint64
             * @description Never reused, not even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description That of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description Its images have no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        /** @description A stored query. */
        CreateSubscriptionResponse: {
            /** Format: date-time */
            create_time?: string;
            /** @description Name of the field that is compared; empty for a filter alone. */
            field: string;
            /** @description As it was given. Absent: all images. */
            filter?: components["schemas"]["Filter"];
            image_id: string;
            /**
             * Format: float
             * @description Images with this score or a higher one match.
             */
            min_score: number;
            /** @description As the name of a collection. Unique within its collection. */
            name: string;
            /**
             * Format: double
             * @description Events are kept for this long, and deleted soon after.
             */
            retention?: number;
            /** @description The words or the id that it looks for; both are empty for a picture, an embedding, or a filter alone. */
            text: string;
        };
        DecideDuplicatesResponse: {
            session_token?: string;
        };
        /**
         * @description What somebody has decided about an image.
         *     - "unspecified": Nothing.
         * @enum {string}
         */
        Decision: "kept" | "hidden" | "unspecified";
        DeleteAliasResponse: Record<string, never>;
        DeleteCollectionResponse: Record<string, never>;
        DeleteImagesResponse: {
            /**
             * Format: uint64
             * @description Collection.uid of the collection that the call was about.
             */
            collection_uid: number;
            /**
             * Format: uint32
             * @description Number of images that were deleted.
             */
            deleted_count: number;
            session_token?: string;
        };
        DeleteMatchingImagesResponse: {
            /**
             * Format: uint64
             * @description Collection.uid of the collection that the call was about.
             */
            collection_uid: number;
            /** @description Its done_count is the number of deleted images. Unless it is done, follow it with GetJob. */
            job?: components["schemas"]["Job"];
            /** @description For each field in the filter, the number of images that lacked it when the request arrived. The job may pass them over. */
            missing_counts?: {
                [key: string]: number;
            };
            /** @description See ListImagesResponse.unknown_attributes. */
            unknown_attributes?: string[];
        };
        DeleteModelResponse: Record<string, never>;
        DeleteSubscriptionResponse: Record<string, never>;
        /**
         * @description In what two pictures differ once they are aligned.
         *     - "grey": One of them is grey.
         *     - "sharpness": One is blurred, or more compressed.
         *     - "overlay": One has a caption or a watermark.
         * @enum {string}
         */
        Difference: "unspecified" | "turned" | "mirrored" | "brightness" | "colors" | "content" | "grey" | "sharpness" | "overlay";
        /**
         * @description Why a copy is not spare.
         *     - "edited": One of the two is cropped, turned or otherwise changed, or has been through an editor.
         *     - "has_more": See DuplicateImage.extras.
         *     - "even": Either file may be the original: they are different encodings of one size, or neither is clearly downscaled from the other.
         *     - "fine_detail": It is a page of text or a medical picture, whose small differences thumbnails do not show.
         *     - "same_file": It is a link, or one of several names of one file.
         *     - "last_copy": The files of the better copies are missing or damaged, or their images are hidden.
         * @enum {string}
         */
        ReviewReason: "unspecified" | "edited" | "has_more" | "even" | "fine_detail" | "same_file" | "last_copy";
        DrainNodeResponse: {
            node_id: string;
        };
        /** @description A named set of images. */
        DropFieldResponse: {
            /** Format: date-time */
            create_time?: string;
            /**
             * @description Name of the field that searches use unless they name others.
             * @default
             */
            default_field?: string;
            /**
             * @description Changes with every image that is added, changed or deleted: if it is the same as before, so are all images. Only
             *     returned by GetCollection, and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description Name of the field of embeddings that name none: the first VECTOR that the collection was created with, whichever is the
             *     default, so that those of two models never mix. Empty once that is dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description Images expire at the time in this attribute: they are no longer found from then on, and deleted soon after. Images
             *     without the attribute do not expire. A write that sets it to anything but a timestamp is rejected.
             *     At most 256 bytes. Empty: no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description Its schema: 1 to 16 fields, the oldest first. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description Number of images in all shard groups. Only present if one collection is read.
             */
            image_count?: number;
            /**
             * @description Images keep where their pictures were taken: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * Format: uint64
             * @description Approximate memory of its indexes, ids and attributes in all shard groups; each replica takes as much. Present with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description URL of the original pictures, for people: "<https://…/{id}",> where {id} stands for the image's id. May be empty.
             * @default
             */
            image_url?: string;
            /**
             * @description Unspecified: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The recall that the index of each field has measured, by the field's name. It lacks the fields that are not measured yet. Only
             *     present if one collection is read.
             */
            recalls?: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description The share of the ten nearest images that its searches should find: 0.5 to 0.999. Each index measures itself against exact
             *     search, and chooses the least effort that reaches this. Absent: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant whose account is charged with all that the collection takes. Empty if it was created without credentials: then only
             *     the limits of the whole cluster apply.
             * @default
             */
            tenant?: string;
            /** @description Further attributes in which searches look for their words: up to 8 names of at most 64 bytes. See Hit.matches. */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description Size of all thumbnails; each replica stores as much. Present with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: uint64
             * @description Never reused, not even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description That of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description Its images have no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        /** @description A stored image that shows what another picture shows. */
        Duplicate: {
            id: string;
            /** @description How the stored image relates to that picture. */
            relation?: components["schemas"]["Relation"];
            /**
             * Format: float
             * @description See Hit.score.
             */
            score: number;
        };
        /** @description Images that are copies or other shots of one of them, the representative. An image is in one group at most. */
        DuplicateGroup: {
            /** @description The id of the representative. */
            group_id: string;
            /** @description 2 to 1000. The representative comes first, then the others by kind and id. */
            images: components["schemas"]["DuplicateImage"][];
        };
        /** @description An image of a group. */
        DuplicateImage: {
            decision: components["schemas"]["Decision"];
            /** @description With LOOK: why it is not spare. */
            doubt: components["schemas"]["ReviewReason"];
            /** @description With DOUBT_HAS_MORE: what the kept image lacks, such as pixels, pages, taken, keywords, name, lifetime, or an attribute's name. */
            extras: string[];
            /** @description Those of width, height, bytes, format, page, pages, taken, camera, folder and missing that its file knows. */
            file_attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            id: string;
            /**
             * @description Another image of the group, but not the representative, that has the same bytes. The kind of the relation is then IDENTICAL,
             *     and only its transform concerns the representative.
             */
            identical_to: string;
            /** @description False if it is spare, or if somebody has hidden it. */
            keep: boolean;
            /** @description The image that the verdict compares it with, which stays. Empty with KEEP. */
            kept_id: string;
            /** @description Why the image kept_id is preferred, if the evidence says so. */
            reason: components["schemas"]["KeepReason"];
            /** @description How it relates to the representative. Absent for the representative. */
            relation?: components["schemas"]["Relation"];
            /** @description If it is hidden: the image that stands in for it. */
            kept_copy_id: string;
            verdict: components["schemas"]["Verdict"];
        };
        /**
         * @description What two pictures are to each other.
         *     - "identical": The same bytes; without pictures, the same embedding.
         *     - "same_image": Recompressed, resized, turned, mirrored, grey, or with a caption.
         *     - "part_of": One is a crop of the other, or was pasted into it.
         *     - "similar_shot": No copy: the same scene a moment later or a step aside, or the same layout with other content.
         *     - "raw_pair": No copy: a camera's raw file, and a picture that was made of it. They are never in one group.
         * @enum {string}
         */
        DuplicateKind: "unspecified" | "identical" | "same_image" | "part_of" | "similar_shot" | "raw_pair";
        DuplicateKindCount: {
            /**
             * Format: uint64
             * @description How many of them are hidden.
             */
            hidden_count: number;
            /** Format: uint64 */
            image_count: number;
            kind: components["schemas"]["DuplicateKind"];
        };
        /** @description Whose copies to find: one of the two. */
        DuplicateQuery: {
            /**
             * @description A stored image, which is not among the copies.
             * @default
             */
            image_id?: string;
            /** @default  */
            image?: string;
        };
        DuplicatesOfImage: {
            /** @description See SearchDuplicatesResponse.duplicates. */
            duplicates: components["schemas"]["Duplicate"][];
            id: string;
            /** @description See SearchDuplicatesResponse.incomplete. */
            incomplete?: boolean;
        };
        /** @description Either a picture or a text. */
        EmbedInput: {
            /**
             * @description See NewImage.picture.
             * @default
             */
            image?: string;
            /**
             * @description See Query.text.
             * @default
             */
            text?: string;
        };
        EmbedResponse: {
            /** @description Name of the field. Only embeddings of the same field can be compared. */
            field: string;
            /** @description In the order of the request. */
            results: components["schemas"]["EmbedResult"][];
        };
        EmbedResult: {
            /** @description Of unit length. Absent if error is set, or if a text names nothing that the model knows. The built-in model leaves colors out. */
            embedding?: number[];
            error?: components["schemas"]["Failure"];
            /** @description See SearchResponse.unknown_words. */
            unknown_words: string[];
        };
        /** @description A node that only runs models. It has no data and no vote. */
        EncoderNodeStatus: {
            /** @description The cluster's models on this node, ordered by name. */
            models: components["schemas"]["ModelStatus"][];
            /** @description As its operator has named it. */
            name: string;
            /** @description It gets a new one with each start. */
            node_id: string;
            version: string;
        };
        /** @description A node's encoder. */
        EncoderStatus: {
            /** Format: uint64 */
            batches: number;
            /** @description The execution provider in use, such as "cpu" or "cuda:0". */
            device: string;
            /** Format: uint64 */
            images_encoded: number;
            model: string;
            /** @description Version of the inference runtime. */
            runtime: string;
            /**
             * @description "omma-text-…", a digest of the model's text tower; empty if it has none. The text tower is no part of the vector
             *     space: collections stay valid when it changes.
             */
            text_encoder: string;
            vector_space?: components["schemas"]["VectorSpace"];
        };
        /** @description The answer to a request that has failed. */
        Error: {
            error: components["schemas"]["Failure"];
        };
        /** @description How well a method did on what it had not learned from. */
        Evaluation: {
            /** @description On other images of the classes that it has learned from. Absent if there are too few. */
            known_classes?: components["schemas"]["Quality"];
            method: components["schemas"]["LearningMethod"];
            /** @description On classes that it has never seen. Absent if there are too few. */
            new_classes?: components["schemas"]["Quality"];
        };
        /** @description An image that has matched a subscription. It may have been changed or deleted since. */
        Event: {
            /** @description With include_attributes: those that the image has when the event is read, or that it is deleted or has expired by then. */
            attributes?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            box?: components["schemas"]["BoundingBox"];
            /** @description For reading on after this event. */
            cursor: string;
            image_deleted?: boolean;
            image_id: string;
            /**
             * Format: float
             * @description See Hit.relevance. Absent for a filter alone.
             */
            relevance?: number;
            /**
             * Format: float
             * @description See Hit.score and Hit.box. For a filter alone, the score is 1.
             */
            score: number;
            /**
             * Format: date-time
             * @description When it was stored or updated, by the clock of a server.
             */
            time?: string;
        };
        /** @description Why a request failed, or one of its images or queries. */
        Failure: {
            /** @description The name of a gRPC code, such as `NOT_FOUND`. */
            code: string;
            fields: components["schemas"]["FieldFailure"][];
            /** @description What has happened and what to do, for people. */
            message: string;
            /** @description A stable name for programs, such as `IMAGE_NOT_FOUND`. May be empty. */
            reason: string;
        };
        /**
         * @description One kind of value that a collection keeps of each image. Its kind decides its index, and its source who computes it.
         *
         *     Each collection also has built-in fields, whose names begin with "omma.": the attributes, what the file knows, the
         *     thumbnail, the colors, and the duplicates. They are not listed, and cannot be added or dropped.
         */
        Field: {
            /**
             * @description Output only, of the kind ATTRIBUTES: the names by which filters, counts and orders know its values.
             * @default []
             */
            attributes?: string[];
            /**
             * @description Writes do not wait for its values: a job follows them. The source must need no more than the thumbnail.
             * @default false
             */
            background?: boolean;
            /** @description For text that a model reads: pictures in whose thumbnail it sees none are not read. That is much quicker, and misses small text. */
            gated?: boolean;
            /**
             * Format: uint32
             * @description Output only. Never reused within the collection.
             * @default 0
             */
            id?: number;
            /**
             * Format: uint64
             * @description Output only: the number of images that have a value. Present with Collection.image_count.
             */
            image_count?: number;
            /**
             * @description Name of the field that this one belongs to: a ready VECTOR that is no projection. Empty in a request for regions: the
             *     field with their model, or else the default field. For tags, a map, outliers and labels: the default field, or its input.
             * @default
             */
            input?: string;
            /**
             * @description Output only: it follows from the source.
             * @default unspecified
             */
            kind?: components["schemas"]["FieldKind"];
            /**
             * @description For "mislabeled": the attribute with the labels, as strings, numbers or bools. Of a list, the first string counts.
             * @default
             */
            label_attribute?: string;
            /**
             * @description One of the cluster's models: see ModelService.
             * @default
             */
            model?: string;
            /**
             * @description As the name of a collection. Empty in a request: that of its model, for regions followed by "-regions"; for supplied
             *     embeddings "default"; else that of its source. A projection needs one.
             * @default
             */
            name?: string;
            /**
             * @description Its weights are only in requests, and in the answer to GetFieldWeights. Tags and a map have one, too, which the server makes if a
             *     request has none.
             */
            projection?: components["schemas"]["Projection"];
            /**
             * @description Who computes the values. Empty in a request: it follows from model, projection or vector_space.
             *       - "supplied": callers send embeddings of the vector_space.
             *       - "model": the model embeds the picture.
             *       - "regions": the model of the input embeds parts of the picture. Searches by the input also compare these, and the best
             *         one counts. They cannot be named in a query, and are dropped with their input.
             *       - "projection": it maps the embeddings of the input. Queries are those of the input, also embeddings, and pass through it.
             *       - "ocr": the model reads the text in the picture. That needs the picture itself: see Image.needs_content. A collection
             *         has at most one such field.
             *       - "tags": the one of the words that fits the input's embedding best, or none.
             *       - "map": a place on a map of the collection, where alike images lie together: NAME.x and NAME.y from 0 to 1, and
             *         NAME.cluster. The call lays out a sample of the images, which may take a minute; all others are put beside these.
             *       - "outlier": how far an image is from its nearest neighbors, from 0 to 2.
             *       - "mislabeled": NAME.label is the label that its neighbors suggest, and NAME.score how much they contradict its own, from
             *         0 to 1. This field and the previous one are as of the time when they were computed, and always in the background.
             *       - Another source of the shard nodes, which needs no further settings. The error for an unknown one lists them.
             * @default
             */
            source?: string;
            /**
             * @description Output only.
             * @default unspecified
             */
            state?: components["schemas"]["FieldState"];
            /**
             * @description Of embeddings. With a model, absent in a request means that it sees all of each picture: the id is then the model's,
             *     followed by "-whole". The model's own vector space means that pictures are prepared as by its publisher, who may crop them.
             */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description Up to 256 of at most 64 bytes. For tags: the tags. For a map: the names of its clusters; in a request without a projection, the
             *     words to choose them from. Empty there: everyday words.
             * @default []
             */
            words?: string[];
        };
        /** @description A field of the request that is wrong. */
        FieldFailure: {
            description: string;
            /** @description Its path, such as `images[2].id`. */
            field: string;
        };
        /**
         * @description What the values of a field are, and how they can be searched.
         *     - "vector": An embedding of the whole image; in a "-whole" vector space, a long picture has further ones along its length.
         *     - "multi_vector": Several embeddings, each of a part of the image.
         *     - "number": A float. Filters, counts and orders know it by the field's name, like an attribute.
         *     - "keywords": The same with a list of strings.
         *     - "attributes": Attributes with names of their own.
         *     - "bytes": Bytes without an index.
         *     - "text": Lines of text with their places. Filters know them as one string, by the field's name, and searches look for their words there.
         * @enum {string}
         */
        FieldKind: "unspecified" | "vector" | "multi_vector" | "number" | "keywords" | "attributes" | "bytes" | "text";
        /**
         * @description Whether the images from before a field was added have got its values.
         *     - "backfilling": Not yet. Only searches that name the field use it.
         * @enum {string}
         */
        FieldState: "unspecified" | "ready" | "backfilling";
        /** @description A text, or an object with one of text, ids, all_of, any_of and not. Parameters are for each $name of its text. */
        Filter: string | components["schemas"]["FilterObject"];
        FilterObject: {
            all_of?: components["schemas"]["Filter"][];
            any_of?: components["schemas"]["Filter"][];
            ids?: string[];
            not?: components["schemas"]["Filter"];
            parameters?: {
                [key: string]: components["schemas"]["AttributeValue"] | components["schemas"]["AttributeValue"][];
            };
            text?: string;
        };
        /** @description Long work on the images of a collection. */
        FindDuplicatesResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The collection's own name. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description Images that the job has dealt with. May be too low if a shard node has failed meanwhile.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or cancelled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description Recent rate; 0 unless the job is running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description Why the job has failed. While it runs: why its latest steps failed, unless the cluster was only busy. It tries again.
             *     While it is queued: that the job it waits for is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description Approximate number of images that it has yet to deal with.
             */
            remaining_count: number;
            /** @description Covers all that the job has done so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description Images that it cannot deal with, or only in part: see ListSkippedImages. For duplicates, also those of earlier jobs.
             *     Those of an update are only counted.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        /** @description Another name of a collection. */
        GetAliasResponse: {
            /** @description The collection's own name. */
            collection: string;
            /** @description As the name of a collection. No collection has it. */
            name: string;
        };
        /** @description A named set of images. */
        GetCollectionResponse: {
            /** Format: date-time */
            create_time?: string;
            /**
             * @description Name of the field that searches use unless they name others.
             * @default
             */
            default_field?: string;
            /**
             * @description Changes with every image that is added, changed or deleted: if it is the same as before, so are all images. Only
             *     returned by GetCollection, and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description Name of the field of embeddings that name none: the first VECTOR that the collection was created with, whichever is the
             *     default, so that those of two models never mix. Empty once that is dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description Images expire at the time in this attribute: they are no longer found from then on, and deleted soon after. Images
             *     without the attribute do not expire. A write that sets it to anything but a timestamp is rejected.
             *     At most 256 bytes. Empty: no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description Its schema: 1 to 16 fields, the oldest first. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description Number of images in all shard groups. Only present if one collection is read.
             */
            image_count?: number;
            /**
             * @description Images keep where their pictures were taken: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * Format: uint64
             * @description Approximate memory of its indexes, ids and attributes in all shard groups; each replica takes as much. Present with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description URL of the original pictures, for people: "<https://…/{id}",> where {id} stands for the image's id. May be empty.
             * @default
             */
            image_url?: string;
            /**
             * @description Unspecified: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The recall that the index of each field has measured, by the field's name. It lacks the fields that are not measured yet. Only
             *     present if one collection is read.
             */
            recalls?: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description The share of the ten nearest images that its searches should find: 0.5 to 0.999. Each index measures itself against exact
             *     search, and chooses the least effort that reaches this. Absent: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant whose account is charged with all that the collection takes. Empty if it was created without credentials: then only
             *     the limits of the whole cluster apply.
             * @default
             */
            tenant?: string;
            /** @description Further attributes in which searches look for their words: up to 8 names of at most 64 bytes. See Hit.matches. */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description Size of all thumbnails; each replica stores as much. Present with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: uint64
             * @description Never reused, not even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description That of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description Its images have no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        /** @description A stored image. Omma does not keep the bytes of the picture. */
        GetImageResponse: {
            attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description What the image passes on if it is renamed, for NewImage.rename_token. Opaque. Only returned on request, and empty if there
             *     is nothing.
             */
            rename_token?: string;
            /** @description BLAKE3-256 of the picture's bytes; empty if the image was stored as an embedding. */
            content_digest: string;
            /**
             * Format: date-time
             * @description When an image with this id was first stored, by the clock of a server. Changes of the image do not change it.
             */
            create_time?: string;
            /** @description Those of its fields of the kind VECTOR, by their names. Only returned on request. */
            embeddings?: {
                [key: string]: number[];
            };
            /** @description Changes with the attributes, and with the picture or embedding that was put. For NewImage.if_match. */
            etag: string;
            /**
             * @description The values of its fields of the kinds NUMBER, KEYWORDS and TEXT, by their names, and those of Field.attributes. Its colors are
             *     among them, as omma.colors.
             */
            fields?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description What its file knows, as far as it does: taken, taken_source, year, camera, exposure, software, width, height, format, bytes,
             *     quality, traits, title, caption, keywords, rating, has_place, page and pages; of PDF and SVG page_text; of DICOM modality, body_part
             *     and series; place.latitude and place.longitude with Collection.keep_gps; and folder, boxes, link, missing and file_digest, if
             *     the sender has named them. Filters, counts and orders use each one that attributes does not have.
             */
            file_attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description Chosen by the caller: 1 to 256 bytes of UTF-8 without control characters. Compared byte by byte. */
            id: string;
            /** @description The lines of its fields of the kind TEXT, in the order of reading. */
            lines?: components["schemas"]["TextLine"][];
            /**
             * @description The image lacks a field that is computed from its picture, and that needs more than its thumbnail, if it has one: put its
             *     picture again.
             */
            needs_content?: boolean;
            /**
             * @description A small JPEG of the picture, with a shorter side of at most 512 pixels, mostly 256. Only returned on request. Empty
             *     if the image was stored as an embedding, or its collection keeps none.
             */
            thumbnail?: string;
        };
        /** @description Long work on the images of a collection. */
        GetJobResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The collection's own name. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description Images that the job has dealt with. May be too low if a shard node has failed meanwhile.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or cancelled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description Recent rate; 0 unless the job is running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description Why the job has failed. While it runs: why its latest steps failed, unless the cluster was only busy. It tries again.
             *     While it is queued: that the job it waits for is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description Approximate number of images that it has yet to deal with.
             */
            remaining_count: number;
            /** @description Covers all that the job has done so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description Images that it cannot deal with, or only in part: see ListSkippedImages. For duplicates, also those of earlier jobs.
             *     Those of an update are only counted.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        GetFieldWeightsResponse: {
            projection?: components["schemas"]["Projection"];
        };
        /** @description A snapshot of one shard group at one applied index. */
        GroupBackup: {
            /** Format: uint64 */
            applied_index: number;
            /** @description Identifies the snapshot. */
            backup_token: string;
            /** Format: uint32 */
            group_id: number;
            /** Format: uint64 */
            image_count: number;
        };
        /** @description Why a shard group is missing from an answer. */
        GroupFailure: {
            /**
             * Format: int32
             * @description A gRPC status code.
             */
            code: number;
            /** Format: uint32 */
            group_id: number;
            message: string;
        };
        GroupStatus: {
            agreement: components["schemas"]["Agreement"];
            /** Format: uint32 */
            group_id: number;
            /** @description 0 while there is no leader. */
            leader_node_id: string;
            replicas: components["schemas"]["ReplicaStatus"][];
            /**
             * Format: uint32
             * @description Slots that the group owns; 0 for the metadata group.
             */
            slot_count: number;
            /** Format: uint64 */
            term: number;
        };
        /** @description One result of a search. */
        Hit: {
            attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description The part of the image that has the score: a region, or a view of a long picture. Absent: the whole image. */
            box?: components["schemas"]["BoundingBox"];
            fields?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description See Image.file_attributes and Image.fields. Both are returned with attributes. */
            file_attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            id: string;
            /**
             * @description Where its texts have words of the query, if that has raised its score. A search looks at the id, at the attributes folder,
             *     title, caption, keywords and page_text, at those of Collection.text_attributes, and at fields of the kind TEXT.
             */
            matches?: components["schemas"]["TextMatch"][];
            /**
             * Format: float
             * @description The score on a scale that is the same for all models and queries: 0 to 1. Images that match have 0.5 or more, unrelated
             *     ones about 0.05, and verified ones 1. An embedding as a target counts as a picture's. Absent if the model is not
             *     calibrated, or the collection has a vector space of its own.
             */
            relevance?: number;
            /**
             * Format: float
             * @description Cosine similarity to the query: -1 to 1. What is a good score depends on the model and on the kind of query. Where several
             *     scores are fused, a region counts a little less than its cosine, and so does an image without the colors that the words
             *     name. If they name nothing but colors, it is 1. Matches raise it, also above 1.
             */
            score: number;
            /** @description The plain cosine by each field that has scored the image, also by regions. Empty if the search has used only one field. */
            scores?: {
                [key: string]: number;
            };
            /** @description For a recommendation: the id of the liked image that it is for. */
            seed_id?: string;
            /** @description See Image.thumbnail. Only returned on request. Also empty if the image was deleted during the search. */
            thumbnail?: string;
            /**
             * @description Geometric verification has found the query's own picture in the thumbnail, and box is exactly where. Such hits come first,
             *     whatever their scores. If the query is one picture, up to 24 images are looked at: the best ones if it has a box, and
             *     else those whose regions rival the best hit.
             */
            verified?: boolean;
        };
        /** @description A stored image. Omma does not keep the bytes of the picture. */
        Image: {
            attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description What the image passes on if it is renamed, for NewImage.rename_token. Opaque. Only returned on request, and empty if there
             *     is nothing.
             */
            rename_token?: string;
            /** @description BLAKE3-256 of the picture's bytes; empty if the image was stored as an embedding. */
            content_digest: string;
            /**
             * Format: date-time
             * @description When an image with this id was first stored, by the clock of a server. Changes of the image do not change it.
             */
            create_time?: string;
            /** @description Those of its fields of the kind VECTOR, by their names. Only returned on request. */
            embeddings?: {
                [key: string]: number[];
            };
            /** @description Changes with the attributes, and with the picture or embedding that was put. For NewImage.if_match. */
            etag: string;
            /**
             * @description The values of its fields of the kinds NUMBER, KEYWORDS and TEXT, by their names, and those of Field.attributes. Its colors are
             *     among them, as omma.colors.
             */
            fields?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description What its file knows, as far as it does: taken, taken_source, year, camera, exposure, software, width, height, format, bytes,
             *     quality, traits, title, caption, keywords, rating, has_place, page and pages; of PDF and SVG page_text; of DICOM modality, body_part
             *     and series; place.latitude and place.longitude with Collection.keep_gps; and folder, boxes, link, missing and file_digest, if
             *     the sender has named them. Filters, counts and orders use each one that attributes does not have.
             */
            file_attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description Chosen by the caller: 1 to 256 bytes of UTF-8 without control characters. Compared byte by byte. */
            id: string;
            /** @description The lines of its fields of the kind TEXT, in the order of reading. */
            lines?: components["schemas"]["TextLine"][];
            /**
             * @description The image lacks a field that is computed from its picture, and that needs more than its thumbnail, if it has one: put its
             *     picture again.
             */
            needs_content?: boolean;
            /**
             * @description A small JPEG of the picture, with a shorter side of at most 512 pixels, mostly 256. Only returned on request. Empty
             *     if the image was stored as an embedding, or its collection keeps none.
             */
            thumbnail?: string;
        };
        ImageIds: {
            /**
             * @description At least 2.
             * @default []
             */
            ids?: string[];
        };
        /** @description The answer to one line. Without `line`, the whole stream has failed. */
        IngestResult: {
            /** @description The stored copies, if the line has asked for them and there are some. */
            duplicates?: components["schemas"]["Duplicate"][];
            effect?: components["schemas"]["WriteEffect"];
            error?: components["schemas"]["Failure"];
            id?: string;
            /**
             * Format: uint64
             * @description The number of the line, from 1.
             */
            line?: number;
            session_token?: string;
        };
        /** @description Long work on the images of a collection. */
        Job: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The collection's own name. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description Images that the job has dealt with. May be too low if a shard node has failed meanwhile.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or cancelled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description Recent rate; 0 unless the job is running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description Why the job has failed. While it runs: why its latest steps failed, unless the cluster was only busy. It tries again.
             *     While it is queued: that the job it waits for is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description Approximate number of images that it has yet to deal with.
             */
            remaining_count: number;
            /** @description Covers all that the job has done so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description Images that it cannot deal with, or only in part: see ListSkippedImages. For duplicates, also those of earlier jobs.
             *     Those of an update are only counted.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        /**
         * @description What a job does.
         *     - "delete_matching": Deletes the images that satisfy a filter.
         *     - "backfill": Computes a field for the images that lack it.
         *     - "find_duplicates": Looks for the copies of each image. When none remains, it forms the groups.
         *     - "update_matching": Sets and removes attributes of the images that satisfy a filter.
         * @enum {string}
         */
        JobKind: "unspecified" | "delete_matching" | "backfill" | "find_duplicates" | "update_matching";
        /**
         * @description Where a job stands.
         *     - "waiting": The job has done all that it can for now, and goes on by itself: it waits for the pictures of skipped images, or
         *     follows the writes for a field in the background.
         *     - "cancelled": By CancelJob, or because its collection or its field is gone.
         *     - "failed": It has made no progress for too long, and last_error says why. Like a paused job it has not ended: ResumeJob goes on
         *     with it, and the call that started it replaces it, unless other updates or deletions are queued behind it.
         *     - "queued": The job starts automatically when the earlier jobs in its queue are done or canceled. Each collection has one queue for
         *     updates and deletions by filter, and one for finding duplicates.
         * @enum {string}
         */
        JobState: "unspecified" | "running" | "paused" | "done" | "waiting" | "cancelled" | "failed" | "queued";
        /**
         * @description Why one image is preferred to another.
         *     - "decided": Somebody has decided so.
         *     - "not_edited": See Relation.is_edited.
         *     - "more_pixels": The other one is a downscaled copy.
         *     - "first_id": They are equally good, and its id is shorter or comes first.
         *     - "not_upscaled": The other one has more pixels, but seems to be upscaled.
         *     - "not_missing": The other one's file is missing.
         *     - "more_metadata": It has metadata, or words in its file name, that the other one lacks.
         * @enum {string}
         */
        KeepReason: "unspecified" | "not_cropped" | "not_damaged" | "decided" | "not_edited" | "more_pixels" | "first_id" | "not_upscaled" | "not_missing" | "more_metadata";
        /** @description The number of requests that took at most some time. */
        LatencyBucket: {
            /** Format: uint64 */
            count: number;
            /** Format: double */
            up_to_ms: number;
        };
        LearnProjectionResponse: {
            /** Format: uint32 */
            class_count: number;
            /** @description The first one is that of the input as it is. */
            evaluations: components["schemas"]["Evaluation"][];
            /** @description Name of the field that was added; empty if none was. */
            field: string;
            /**
             * Format: uint32
             * @description What it has learned from: at most 20,000 images.
             */
            image_count: number;
            /** @description Name of the field that was learned from. */
            input: string;
            /**
             * Format: uint64
             * @description The job that backfills it.
             */
            job_id: number;
            /** @description The best method, or NONE if none is better than the input. */
            method: components["schemas"]["LearningMethod"];
            /** Format: uint32 */
            single_count: number;
            /**
             * Format: uint32
             * @description Labels that were left out: of images that do not exist or lack the input, and of classes with one image.
             */
            unknown_count: number;
            /** @description Up to 10 of the former. */
            unknown_ids: string[];
        };
        /**
         * @description How a projection is fitted.
         *     - "none": The embeddings as they are.
         *     - "whitening": Shrinks the directions in which images of the same class differ.
         *     - "lda": Linear discriminant analysis: then keeps only the directions in which the classes differ.
         * @enum {string}
         */
        LearningMethod: "unspecified" | "none" | "whitening" | "lda";
        ListAliasesResponse: {
            /** @description Those whose collections the caller may see: 1000 at most. */
            aliases: components["schemas"]["Alias"][];
        };
        ListCollectionsResponse: {
            collections: components["schemas"]["Collection"][];
            /** @description Empty on the last page. */
            next_page_token: string;
        };
        ListDuplicatesResponse: {
            /** @description Only on the first page: the images of all groups by their kinds, without the representatives. */
            counts: components["schemas"]["DuplicateKindCount"][];
            groups: components["schemas"]["DuplicateGroup"][];
            /** @description Empty after the last page. */
            next_page_token: string;
        };
        ListEventsResponse: {
            /** @description For reading on after them. */
            cursor: string;
            /** @description Nearly in the order of their times. Empty if there are no more for now. */
            events: components["schemas"]["Event"][];
            /** @description Some events after the request's cursor are not kept any more. */
            missed: boolean;
        };
        ListImagesResponse: {
            images: components["schemas"]["Image"][];
            /** @description For each field in the filter or the order, the number of images that lack it: see SearchResponse.missing_counts. */
            missing_counts?: {
                [key: string]: number;
            };
            /** @description See SearchResponse.mistyped_attributes. */
            mistyped_attributes?: string[];
            /** @description Empty after the last page. */
            next_page_token: string;
            /** @description Attributes that the filter needs and that no image has: they are probably misspelled. Only set if no image satisfies it. */
            unknown_attributes?: string[];
        };
        ListJobsResponse: {
            jobs: components["schemas"]["Job"][];
        };
        ListModelsResponse: {
            /** @description Name of the model that the shard nodes were started with. Collections get it unless they name another one. */
            default_model: string;
            /** @description 32 at most. */
            models: components["schemas"]["Model"][];
        };
        ListMovesResponse: {
            /** @description Ordered by group. */
            moves: components["schemas"]["Move"][];
            /** @description Empty on the last page. */
            next_page_token: string;
            /** @description Moves are paused until ResumeMoves. */
            paused: boolean;
            /** @description Slots that are moving between groups. Only on the first page. */
            slot_moves: components["schemas"]["SlotMove"][];
        };
        /** @description Which page of which images to list. */
        ListQuery: {
            /** @description Absent: all images. */
            filter?: components["schemas"]["Filter"];
            /**
             * @description Only images whose id begins with this.
             * @default
             */
            id_prefix?: string;
            /** @default false */
            include_embeddings?: boolean;
            /** @default false */
            include_thumbnail?: boolean;
            /** @description Orders by the time when images were first stored, or by a hash of the id, so that the first images are a random sample. */
            order?: components["schemas"]["Order"];
            /** @description Orders by an attribute, a number or a time; with `-` before its name, from the greatest. */
            order_by?: string;
            /**
             * Format: int32
             * @description Most images per page: 1 to 1000; 0 means 100. A page may have fewer, even if more pages follow.
             * @default 0
             */
            page_size?: number;
            /**
             * @description The `next_page_token` of the previous page, which had the same filter, prefix and order.
             * @default
             */
            page_token?: string;
        };
        ListSkippedImagesResponse: {
            images: components["schemas"]["SkippedImage"][];
            /** @description Empty after the last page. */
            next_page_token: string;
        };
        ListSubscriptionsResponse: {
            /** @description Empty after the last page. A page has as many as fit into 4 MiB, which mostly are all. */
            next_page_token: string;
            subscriptions: components["schemas"]["Subscription"][];
        };
        LoadModelResponse: {
            /**
             * Format: uint32
             * @description Shard nodes that have loaded it.
             */
            loaded_count: number;
            /** @description Absent until all shard nodes that answer have loaded it, and these are a majority. */
            model?: components["schemas"]["Model"];
            /**
             * Format: uint32
             * @description Shard nodes that answered.
             */
            node_count: number;
        };
        /** @description A model that turns pictures, and perhaps words, into embeddings; or one that reads the text in pictures. */
        Model: {
            /** @description Ordered by path. Empty for a built-in model, and for the one that the shard nodes were started with. */
            files: components["schemas"]["ModelFile"][];
            /** @description 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit. */
            name: string;
            /** @description For a model that reads text, only an id that begins with "omma-text-". */
            vector_space?: components["schemas"]["VectorSpace"];
        };
        /** @description One file of a model's folder. */
        ModelFile: {
            /**
             * @description BLAKE3-256 of its content.
             * @default
             */
            digest?: string;
            /**
             * @description Within the folder, with '/' between its parts: up to 256 bytes.
             * @default
             */
            path?: string;
            /**
             * Format: uint64
             * @description Up to 16 GiB.
             * @default 0
             */
            size_bytes?: number;
        };
        /** @description A model on one node. */
        ModelStatus: {
            /** @description What runs it: "cpu", or a GPU such as "cuda:0". Empty unless it is loaded. */
            device: string;
            /**
             * Format: uint64
             * @description Pictures that this node has run through it since it was loaded, for requests and for jobs.
             */
            images_encoded: number;
            /** @description The node can run it. Until then, other nodes do that for it. */
            loaded: boolean;
            /** @description See Model.name. */
            name: string;
            /**
             * Format: double
             * @description The highest rate that it has kept up on this node, without decoding.
             */
            images_per_second: number;
            /** @description Why it is not loaded yet. */
            problem: string;
        };
        /** @description A replica that is moving from one node to another. */
        Move: {
            /**
             * Format: uint64
             * @description Number of images that the receiving node has.
             */
            done: number;
            /** Format: double */
            elapsed?: number;
            from_node_id: string;
            /** Format: uint32 */
            group_id: number;
            phase: components["schemas"]["MovePhase"];
            reason: components["schemas"]["MoveReason"];
            /**
             * Format: double
             * @description Estimated remaining time; absent if there is no estimate.
             */
            remaining?: number;
            to_node_id: string;
            /**
             * Format: uint64
             * @description Number of images in the group.
             */
            total: number;
        };
        /**
         * @description Phase of a replica's move.
         *     - "waiting": The receiving node has not started yet.
         *     - "copying": The receiving node copies the images and follows the log.
         *     - "switching": The copy is complete and replaces the old replica.
         * @enum {string}
         */
        MovePhase: "unspecified" | "waiting" | "copying" | "switching";
        /**
         * @description Why a replica moves.
         *     - "drain": Its node is being drained.
         *     - "away": Its node has been away for too long.
         *     - "replaced": Its node lost its data and came back as a new node.
         *     - "spread": Nodes or zones hold uneven numbers of replicas.
         * @enum {string}
         */
        MoveReason: "unspecified" | "drain" | "away" | "replaced" | "spread";
        /** @description An image to store: a picture, or embeddings that were computed elsewhere. */
        NewImage: {
            /**
             * @description They replace all previous ones.
             * @default {}
             */
            attributes?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description Up to 16 things in the picture, which are its regions in place of a grid. */
            boxes?: components["schemas"]["Box"][];
            /**
             * @description Renames an image: the `rename_token` that it had under its old id.
             * @default
             */
            rename_token?: string;
            /**
             * @description Lets embeddings replace an image that was stored as a picture, which loses its thumbnail.
             * @default false
             */
            drop_content?: boolean;
            /** @description For the field that the collection was created with. */
            embedding?: number[];
            /**
             * @description By the names of their fields. Beside a picture, they can only be for supplied fields.
             * @default {}
             */
            embeddings?: {
                [key: string]: number[];
            };
            /**
             * @description What the sender knows of the picture's file, such as `folder`. These win over what the server reads.
             * @default {}
             */
            file_attributes?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description Answers with the copies of the picture that are stored already. Also a parameter beside a picture or a form.
             * @default false
             */
            find_duplicates?: boolean;
            /**
             * @description 1 to 256 bytes without control characters. Not needed if the path has it.
             * @default
             */
            id?: string;
            /**
             * @description Stores the image only if there is none with this id.
             * @default false
             */
            if_absent?: boolean;
            /** @description Stores the image only if the stored one has this etag. */
            if_match?: string;
            content?: string;
            /**
             * @description Encodes the picture even if the same one is stored under this id.
             * @default false
             */
            reencode?: boolean;
            /**
             * @description Changes only these supplied fields of the stored image, by their names.
             * @default []
             */
            update_mask?: string[];
        };
        NewImages: {
            images: components["schemas"]["NewImage"][];
        };
        /**
         * @description Whether a node holds replicas.
         *     - "active": The node holds replicas.
         *     - "draining": The replicas of the node are being moved to other nodes.
         *     - "drained": The node holds no replicas and receives none.
         *     - "replaced": The node lost its data and returned as a new node. It disappears from the list once its replicas are rebuilt.
         * @enum {string}
         */
        NodeState: "unspecified" | "active" | "draining" | "drained" | "replaced";
        /** @description A shard node. */
        NodeStatus: {
            address: string;
            encoder?: components["schemas"]["EncoderStatus"];
            /** @description The cluster's models on this node, ordered by name. */
            models: components["schemas"]["ModelStatus"][];
            node_id: string;
            reachable: boolean;
            /**
             * Format: uint32
             * @description Replicas of shard groups that the cluster map places on the node, or that are moving to or from it.
             */
            replica_count: number;
            state: components["schemas"]["NodeState"];
            /** Format: double */
            uptime?: number;
            version: string;
            zone: string;
        };
        /** @enum {string} */
        Order: "newest" | "oldest" | "shuffled";
        /** @description Long work on the images of a collection. */
        PauseJobResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The collection's own name. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description Images that the job has dealt with. May be too low if a shard node has failed meanwhile.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or cancelled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description Recent rate; 0 unless the job is running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description Why the job has failed. While it runs: why its latest steps failed, unless the cluster was only busy. It tries again.
             *     While it is queued: that the job it waits for is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description Approximate number of images that it has yet to deal with.
             */
            remaining_count: number;
            /** @description Covers all that the job has done so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description Images that it cannot deal with, or only in part: see ListSkippedImages. For duplicates, also those of earlier jobs.
             *     Those of an update are only counted.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        PauseMovesResponse: Record<string, never>;
        /**
         * @description A unit of the calendar.
         * @enum {string}
         */
        Period: "unspecified" | "day" | "month" | "year";
        /** @description A linear map of embeddings: each one less a center, times a matrix, and scaled to unit length. */
        Projection: {
            /**
             * @description Output only: BLAKE3-256 of the weights, and their size.
             * @default
             */
            digest?: string;
            /**
             * Format: float
             * @default 0
             */
            match_threshold?: number;
            /**
             * Format: uint64
             * @default 0
             */
            size_bytes?: number;
            /**
             * Format: float
             * @description The usual score of unrelated images, and the lowest one of images that match. If they are equal, hits have no relevance.
             * @default 0
             */
            unrelated_score?: number;
            /**
             * @description Packed little-endian floats: the center, then a row for each dimension of the result. The input has at most 2048
             *     dimensions, and there are at most as many rows. Tags have a row for each word, whose product is the word's score. A map has 64
             *     rows, and then for each image of its sample the 64 products, x, y, and the position of its cluster among the words.
             */
            weights?: string;
        };
        /**
         * @description Effect of a put or an update.
         *     - "created": There was no image with this id.
         *     - "replaced": The image with this id was replaced, or updated.
         *     - "unchanged": The same picture and attributes were already stored.
         * @enum {string}
         */
        WriteEffect: "unspecified" | "created" | "updated" | "unchanged";
        /** @description The result for one image. */
        UpsertImageResponse: {
            /**
             * @description The fields in which the replaced image had a value, and in which this one neither has one nor will get one: such as supplied
             *     embeddings of another picture, or omma.thumbnail.
             */
            dropped_fields?: string[];
            /** @description With find_duplicates: see SearchDuplicatesResponse.duplicates. Images that are stored at the same time do not find each other. */
            duplicates?: components["schemas"]["Duplicate"][];
            /** @description With find_duplicates: see SearchDuplicatesResponse.incomplete. */
            duplicates_incomplete?: boolean;
            effect?: components["schemas"]["WriteEffect"];
            /** @description Absent or code 0 if the image is stored. */
            error?: components["schemas"]["Failure"];
            id: string;
            session_token?: string;
        };
        UpsertImagesResponse: {
            /** @description In the order of the request. */
            results: components["schemas"]["WriteResult"][];
            session_token?: string;
        };
        /** @description The result for one image. */
        WriteResult: {
            /**
             * @description The fields in which the replaced image had a value, and in which this one neither has one nor will get one: such as supplied
             *     embeddings of another picture, or omma.thumbnail.
             */
            dropped_fields?: string[];
            /** @description With find_duplicates: see SearchDuplicatesResponse.duplicates. Images that are stored at the same time do not find each other. */
            duplicates?: components["schemas"]["Duplicate"][];
            /** @description With find_duplicates: see SearchDuplicatesResponse.incomplete. */
            duplicates_incomplete?: boolean;
            effect?: components["schemas"]["WriteEffect"];
            /** @description Absent or code 0 if the image is stored. */
            error?: components["schemas"]["Failure"];
            id: string;
        };
        /** @description How well searches by an image find the others of its class: 0 to 1. */
        Quality: {
            /** Format: float */
            mean_average_precision: number;
            /**
             * Format: float
             * @description The share of searches whose first hit is right.
             */
            precision_at_1: number;
        };
        /**
         * @description Precision of the vectors in the index. Hits are always ranked and scored by the original f32 embeddings, so a smaller
         *     index costs some recall but no precision.
         *     - "unspecified": The shard nodes' setting. Their default is I16.
         *     - "i16": 2 bytes per dimension, as scaled 16-bit integers.
         *     - "i8": 1 byte per dimension: the least memory, but a search reads more embeddings. If hundreds of images are nearly
         *     equally near to a query, like frames of a video, it finds fewer of the very best than I16.
         * @enum {string}
         */
        Quantization: "unspecified" | "i16" | "i8";
        Queries: {
            queries: components["schemas"]["Query"][];
        };
        /** @description What to search for: one of `picture`, `embedding`, `image_id`, `text` and `terms`. */
        Query: {
            /**
             * Format: float
             * @description How thoroughly to look, as a multiple of what is usual: 0.1 to 100.
             */
            accuracy?: number;
            /**
             * @description Returns only these attributes of the hits: up to 64.
             * @default []
             */
            attribute_names?: string[];
            /** @description Only this part of the picture, or of the stored image, is the query. */
            box?: components["schemas"]["Box"];
            /**
             * @description Only the best hit of each group of duplicates.
             * @default false
             */
            collapse_duplicates?: boolean;
            /**
             * Format: float
             * @description How much hits should differ from each other: 0 to 1.
             */
            diversity?: number;
            embedding?: number[];
            /** @description The fields to compare: up to 8, which give one ranking. Empty: the collection's default field. */
            fields?: components["schemas"]["WeightedField"][];
            /** @description Only finds images whose attributes satisfy it. */
            filter?: components["schemas"]["Filter"];
            /** @description An attribute. Each of its values gets at most `group_size` hits. */
            group_by?: string;
            /**
             * Format: uint32
             * @description 1 to 1000; 0 means 1.
             * @default 0
             */
            group_size?: number;
            /** @description The id of a stored image, which is not among the hits. */
            image_id?: string;
            /**
             * @description Returns the attributes of the hits.
             * @default false
             */
            include_attributes?: boolean;
            /**
             * @description Also finds duplicates that were hidden.
             * @default false
             */
            include_hidden?: boolean;
            /**
             * @description Returns the thumbnails of the hits.
             * @default false
             */
            include_thumbnail?: boolean;
            /**
             * Format: uint32
             * @description Number of hits: 1 to 1000; 0 means 10.
             * @default 0
             */
            k?: number;
            /**
             * @description For measuring recall: searches as if the index had never had the image `image_id`.
             * @default false
             */
            leave_one_out?: boolean;
            /**
             * Format: float
             * @description Leaves out hits with a lower relevance: 0 to 1. With 0.5, only images that really match remain.
             */
            min_relevance?: number;
            /**
             * Format: float
             * @description Leaves out hits with a lower score: -1 to 1.
             */
            min_score?: number;
            /** @description The `next_page_token` of the previous page of the same query. Not in a batch. */
            page_token?: string;
            /**
             * @description Turns a date in the query text, such as "in March 2022", into a filter on `taken`.
             * @default false
             */
            parse_dates?: boolean;
            image?: string;
            /** @description Up to 16 targets, which are added up by their weights. */
            targets?: components["schemas"]["WeightedTarget"][];
            /** @description What the images show, what is written in them, or what they are called. */
            text?: string;
            /**
             * Format: float
             * @description How much it counts that the texts of an image have the query's words: 0 to 100. Absent: 1.
             */
            text_weight?: number;
            /**
             * @description Compares only whole images, even if the collection has regions.
             * @default false
             */
            without_regions?: boolean;
        };
        ReadBackupResponse: {
            images: components["schemas"]["BackupImage"][];
            /** @description Empty after the last page. */
            next_page_token: string;
        };
        /** @description The date and the negation that were found in the text of a query. Text in quotation marks is neither. */
        Reading: {
            /** @description The words that name a date, such as "in March 2022", "2019" or "before 2020-05-01". Empty without Query.parse_dates. */
            date: string;
            /**
             * @description The filter on the attribute taken that the date has become, in the filter language. Images that have the words of the date in
             *     one of their texts also pass.
             */
            filter: string;
            /**
             * @description The words after "without", "no", "not" or "except". Models ignore negations, so pass these words as a term with a negative
             *     weight instead. Reporting them does not change the search.
             */
            negated: string;
            /** @description The query text without the date. If the query has nothing else, all images of that period are hits, with the score 1. */
            text: string;
        };
        /**
         * @description The values of `reason` in a `Failure`. Later versions may add more.
         * @enum {string}
         */
        Reason: "INVALID_ARGUMENT" | "INVALID_EMBEDDING" | "INVALID_IMAGE" | "UNSUPPORTED_IMAGE" | "IMAGE_TOO_LARGE" | "COLLECTION_NOT_FOUND" | "COLLECTION_EXISTS" | "COLLECTION_DELETING" | "QUOTA_EXCEEDED" | "COLLECTION_IN_USE" | "ALIAS_NOT_FOUND" | "IMAGE_NOT_FOUND" | "IMAGE_CHANGED" | "CONDITION_NOT_MET" | "IMAGE_HAS_CONTENT" | "FIELD_NOT_FOUND" | "FIELD_EXISTS" | "FIELD_IN_USE" | "SCHEMA_CHANGED" | "MODEL_NOT_FOUND" | "MODEL_EXISTS" | "MODEL_IN_USE" | "MODEL_NOT_READY" | "UNUSABLE_MODEL" | "SUBSCRIPTION_NOT_FOUND" | "SUBSCRIPTION_EXISTS" | "JOB_NOT_FOUND" | "JOB_ENDED" | "VECTOR_SPACE_MISMATCH" | "NOT_CALIBRATED" | "NO_ENCODER" | "NOT_LEADER" | "UNKNOWN_GROUP" | "SLOTS_MOVED" | "GROUP_UNAVAILABLE" | "PARTIAL_RESULT" | "NODE_UNREACHABLE" | "CLUSTER_FORMING" | "WORKER_KILLED" | "SHUTTING_DOWN" | "UNAUTHENTICATED" | "PERMISSION_DENIED" | "OVERLOADED" | "INDEX_BEHIND" | "DISK_FULL" | "MEMORY_FULL" | "MESSAGE_TOO_LARGE" | "BACKUP_EXPIRED" | "OUTCOME_UNKNOWN" | "DEADLINE_EXCEEDED" | "WRONG_CLUSTER" | "NODE_NOT_FOUND" | "TOO_FEW_NODES" | "NODE_IN_USE" | "NODE_REMOVED" | "ADDRESS_IN_USE" | "MEMBERS_CHANGED" | "DATA_LOSS" | "INTERNAL";
        RecommendResponse: {
            /** @description Name of the field that was compared. */
            field: string;
            /** @description The interests take turns, the larger ones more often. Scores are those for the hit's interest. */
            hits: components["schemas"]["Hit"][];
            /** @description See SearchResponse.missing_counts. */
            missing_counts?: {
                [key: string]: number;
            };
            /** @description See SearchResponse.mistyped_attributes. */
            mistyped_attributes?: string[];
            /** @description See SearchResponse.next_page_token. */
            next_page_token: string;
            /** @description See SearchResponse.truncated. */
            truncated: boolean;
            /** @description See SearchResponse.unknown_attributes. */
            unknown_attributes?: string[];
            /** @description Likes and dislikes that were ignored: there is no such image, or it lacks the field. IMAGE_NOT_FOUND if no like is left. */
            unknown_ids: string[];
        };
        /** @description How an image relates to another picture. Places are fractions of a picture's width and height, from its top left corner. */
        Relation: {
            /** @description With PART_OF: where the part lies in the whole. */
            box?: components["schemas"]["BoundingBox"];
            differences: components["schemas"]["Difference"][];
            /**
             * @description The image shows that it was made of the other picture: it has a caption or a border, or has lost colors, highlights or
             *     sharpness.
             */
            is_edited: boolean;
            /** @description With PART_OF: the image is the whole, and the other picture is the part. */
            is_whole: boolean;
            kind: components["schemas"]["DuplicateKind"];
            /** @description The same the other way round. */
            other_is_edited: boolean;
            /** @description Six numbers a to f, as in matrix() of CSS: the place (x, y) of the image is (ax + cy + e, bx + dy + f) in the other. */
            transform: number[];
        };
        RemoveNodeResponse: {
            node_id: string;
        };
        /**
         * @description Role of a replica in its group.
         *     - "learner": Replicates without a vote.
         * @enum {string}
         */
        ReplicaRole: "unspecified" | "leader" | "follower" | "candidate" | "learner";
        /** @description One replica of a group. */
        ReplicaStatus: {
            /** Format: uint64 */
            applied_index: number;
            /**
             * Format: uint64
             * @description Applied index that the newest checkpoint covers.
             */
            checkpoint_index: number;
            /** Format: uint64 */
            committed_index: number;
            /** @description Digest of all records, independent of their order. */
            digest: string;
            /**
             * Format: uint64
             * @description Images in the HNSW graphs, including tombstones.
             */
            graph_count: number;
            /**
             * Format: uint64
             * @description In all collections.
             */
            image_count: number;
            /** Format: uint64 */
            last_log_index: number;
            node_id: string;
            reachable: boolean;
            /**
             * Format: uint64
             * @description Images received so far of a snapshot that is being installed.
             */
            received_count: number;
            role: components["schemas"]["ReplicaRole"];
            /**
             * Format: uint64
             * @description Size of all thumbnails.
             */
            thumbnail_bytes: number;
            /** Format: uint64 */
            tombstone_count: number;
            /**
             * Format: uint64
             * @description Images that are applied but not in a graph yet. Searches scan them exactly.
             */
            unindexed_count: number;
        };
        RequestCount: {
            /** Format: uint64 */
            count: number;
            latencies: components["schemas"]["LatencyBucket"][];
            rpc: string;
        };
        /** @description A named set of images. */
        RestoreCollectionResponse: {
            /** Format: date-time */
            create_time?: string;
            /**
             * @description Name of the field that searches use unless they name others.
             * @default
             */
            default_field?: string;
            /**
             * @description Changes with every image that is added, changed or deleted: if it is the same as before, so are all images. Only
             *     returned by GetCollection, and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description Name of the field of embeddings that name none: the first VECTOR that the collection was created with, whichever is the
             *     default, so that those of two models never mix. Empty once that is dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description Images expire at the time in this attribute: they are no longer found from then on, and deleted soon after. Images
             *     without the attribute do not expire. A write that sets it to anything but a timestamp is rejected.
             *     At most 256 bytes. Empty: no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description Its schema: 1 to 16 fields, the oldest first. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description Number of images in all shard groups. Only present if one collection is read.
             */
            image_count?: number;
            /**
             * @description Images keep where their pictures were taken: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * Format: uint64
             * @description Approximate memory of its indexes, ids and attributes in all shard groups; each replica takes as much. Present with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description URL of the original pictures, for people: "<https://…/{id}",> where {id} stands for the image's id. May be empty.
             * @default
             */
            image_url?: string;
            /**
             * @description Unspecified: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The recall that the index of each field has measured, by the field's name. It lacks the fields that are not measured yet. Only
             *     present if one collection is read.
             */
            recalls?: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description The share of the ten nearest images that its searches should find: 0.5 to 0.999. Each index measures itself against exact
             *     search, and chooses the least effort that reaches this. Absent: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant whose account is charged with all that the collection takes. Empty if it was created without credentials: then only
             *     the limits of the whole cluster apply.
             * @default
             */
            tenant?: string;
            /** @description Further attributes in which searches look for their words: up to 8 names of at most 64 bytes. See Hit.matches. */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description Size of all thumbnails; each replica stores as much. Present with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: uint64
             * @description Never reused, not even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description That of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description Its images have no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        RestoreImagesResponse: {
            /** Format: uint32 */
            restored_count: number;
        };
        /** @description Long work on the images of a collection. */
        ResumeJobResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The collection's own name. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description Images that the job has dealt with. May be too low if a shard node has failed meanwhile.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or cancelled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description Recent rate; 0 unless the job is running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description Why the job has failed. While it runs: why its latest steps failed, unless the cluster was only busy. It tries again.
             *     While it is queued: that the job it waits for is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description Approximate number of images that it has yet to deal with.
             */
            remaining_count: number;
            /** @description Covers all that the job has done so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description Images that it cannot deal with, or only in part: see ListSkippedImages. For duplicates, also those of earlier jobs.
             *     Those of an update are only counted.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        ResumeMovesResponse: Record<string, never>;
        SearchDuplicatesResponse: {
            /** @description Up to 16, the closest first. Hidden images are among them. */
            duplicates: components["schemas"]["Duplicate"][];
            /**
             * @description True if duplicates may be missing, because the image could not be compared with all similar images. This happens if it or
             *     one of them has no thumbnail, if it has no embedding in the vector space of the collection, or if the collection's
             *     embeddings are still being backfilled.
             */
            incomplete?: boolean;
        };
        SearchResponse: {
            coverage?: components["schemas"]["Coverage"];
            /** @description Names of the fields that were compared. */
            fields: string[];
            /** @description Best first: the verified ones, then by score, then by id, unless the query has a diversity. */
            hits: components["schemas"]["Hit"][];
            /**
             * @description For each field that the search compares, filters by or groups by, the number of images in the collection that have no value
             *     for it, for example because a job has not computed it yet. Fields that all images have are omitted. The hits may be
             *     incomplete if this is not empty. The counts may be too high while slots move.
             */
            missing_counts?: {
                [key: string]: number;
            };
            /**
             * @description Attributes that have a value of the filter, but as a number instead of a string or the other way round, as with "price = '8'".
             *     Only set if no image satisfies the filter.
             */
            mistyped_attributes?: string[];
            /**
             * @description Empty if there are no more hits. A full page always has one, so the last page may be empty. It does not expire, any coordinator
             *     takes it, and it grows by 8 characters for each hit, and for each value by which hits are grouped.
             */
            next_page_token: string;
            /** @description Absent unless the query text has a negation, or a date that was parsed: see Query.parse_dates. */
            reading?: components["schemas"]["Reading"];
            timings?: components["schemas"]["SearchTimings"];
            /** @description The page has fewer than k hits only because more would not fit into 4 MiB. The next page has the rest. */
            truncated: boolean;
            /** @description Attributes that the filter needs and that no image has: they are probably misspelled. Only set if no image satisfies it. */
            unknown_attributes?: string[];
            /** @description Words of the query that the model does not know, and that the texts of no hit match. */
            unknown_words: string[];
        };
        /** @description Duration of each step, measured by the coordinator. */
        SearchTimings: {
            /**
             * Format: double
             * @description Parts of encode: decoding and resizing, the wait for a batch, and the model.
             */
            decode?: number;
            /**
             * Format: double
             * @description Encoding of a query's picture, including the network; zero for other queries.
             */
            encode?: number;
            /** Format: double */
            encode_queue?: number;
            /**
             * Format: double
             * @description Searches in all shard groups, which run in parallel.
             */
            fan_out?: number;
            /** Format: double */
            inference?: number;
            /** Format: double */
            merge?: number;
            /**
             * Format: double
             * @description Absent if no hit was looked at: see Hit.verified.
             */
            rerank?: number;
            /** Format: double */
            total?: number;
        };
        /** @description Another name of a collection. */
        SetAliasResponse: {
            /** @description The collection's own name. */
            collection: string;
            /** @description As the name of a collection. No collection has it. */
            name: string;
            /** @description The collection that had the alias before; empty if the alias is new. */
            previous_collection: string;
        };
        SetGroupCountResponse: Record<string, never>;
        /**
         * @description Why a job has skipped an image.
         *     - "no_thumbnail": Put its picture again. Until then, only identical images are found as its duplicates.
         *     - "no_embedding": It lacks the field whose index names the candidates for duplicates.
         *     - "unusable": The field cannot be computed from what is stored. For duplicates: its thumbnail and that of a candidate cannot be compared.
         *     - "needs_content": The field needs more than a thumbnail: put its picture again.
         * @enum {string}
         */
        SkipReason: "unspecified" | "no_thumbnail" | "no_embedding" | "unusable" | "needs_content";
        /** @description An image that a job cannot deal with. */
        SkippedImage: {
            id: string;
            reason: components["schemas"]["SkipReason"];
        };
        /** @description Slots that are moving from one group to another. */
        SlotMove: {
            /**
             * Format: uint64
             * @description Number of images copied so far.
             */
            done: number;
            /** Format: double */
            elapsed?: number;
            /** Format: uint32 */
            from_group_id: number;
            move_id: string;
            phase: components["schemas"]["SlotMovePhase"];
            /**
             * Format: double
             * @description Estimated remaining time; absent if there is no estimate.
             */
            remaining?: number;
            /** Format: uint32 */
            slot_count: number;
            /** Format: uint32 */
            to_group_id: number;
            /**
             * Format: uint64
             * @description Approximate number of images in the slots.
             */
            total: number;
        };
        /**
         * @description Phase of a move of slots.
         *     - "waiting": The groups have not started yet.
         *     - "copying": Images are being copied. The old group serves the slots.
         *     - "switching": Writes to the slots wait for a moment.
         *     - "clearing": The new group serves the slots. The old one removes its copy.
         * @enum {string}
         */
        SlotMovePhase: "unspecified" | "waiting" | "copying" | "switching" | "clearing";
        /** @description A stored query. */
        Subscription: {
            /** Format: date-time */
            create_time?: string;
            /** @description Name of the field that is compared; empty for a filter alone. */
            field: string;
            /** @description As it was given. Absent: all images. */
            filter?: components["schemas"]["Filter"];
            image_id: string;
            /**
             * Format: float
             * @description Images with this score or a higher one match.
             */
            min_score: number;
            /** @description As the name of a collection. Unique within its collection. */
            name: string;
            /**
             * Format: double
             * @description Events are kept for this long, and deleted soon after.
             */
            retention?: number;
            /** @description The words or the id that it looks for; both are empty for a picture, an embedding, or a filter alone. */
            text: string;
        };
        /** @description One term of a query with several. */
        WeightedTarget: {
            box?: components["schemas"]["Box"];
            embedding?: number[];
            image_id?: string;
            image?: string;
            text?: string;
            /**
             * Format: float
             * @description -100 to 100, but not 0. A negative weight avoids similar images. Absent: 1.
             */
            weight?: number;
        };
        /**
         * @description How well a word fits that of a query; the best comes first.
         *     - "exact": They differ at most in case and accents. Words in quotation marks only match so.
         *     - "prefix": It begins with the query's word, or is its singular.
         *     - "typo": One letter is missing, added or wrong, or two are swapped.
         * @enum {string}
         */
        TextMatchKind: "unspecified" | "exact" | "prefix" | "typo";
        /** @description A line of text in a picture. */
        TextLine: {
            box?: components["schemas"]["BoundingBox"];
            text: string;
        };
        /** @description The words of a query in one text of an image. */
        TextMatch: {
            /** @description Name of the attribute or field; "id" for the image's id. */
            attribute: string;
            /** @description That of the word that fits least. */
            fit: components["schemas"]["TextMatchKind"];
            /** @description As they are written there, each up to the next space or slash: at most 8. */
            words: string[];
        };
        UndrainNodeResponse: {
            node_id: string;
        };
        UpdateAttributesResponse: {
            /** @description In the order of the request. Each has the effect REPLACED or UNCHANGED, or an error. */
            results: components["schemas"]["WriteResult"][];
            session_token?: string;
        };
        /** @description A named set of images. */
        UpdateCollectionResponse: {
            /** Format: date-time */
            create_time?: string;
            /**
             * @description Name of the field that searches use unless they name others.
             * @default
             */
            default_field?: string;
            /**
             * @description Changes with every image that is added, changed or deleted: if it is the same as before, so are all images. Only
             *     returned by GetCollection, and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description Name of the field of embeddings that name none: the first VECTOR that the collection was created with, whichever is the
             *     default, so that those of two models never mix. Empty once that is dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description Images expire at the time in this attribute: they are no longer found from then on, and deleted soon after. Images
             *     without the attribute do not expire. A write that sets it to anything but a timestamp is rejected.
             *     At most 256 bytes. Empty: no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description Its schema: 1 to 16 fields, the oldest first. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description Number of images in all shard groups. Only present if one collection is read.
             */
            image_count?: number;
            /**
             * @description Images keep where their pictures were taken: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * Format: uint64
             * @description Approximate memory of its indexes, ids and attributes in all shard groups; each replica takes as much. Present with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description URL of the original pictures, for people: "<https://…/{id}",> where {id} stands for the image's id. May be empty.
             * @default
             */
            image_url?: string;
            /**
             * @description Unspecified: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The recall that the index of each field has measured, by the field's name. It lacks the fields that are not measured yet. Only
             *     present if one collection is read.
             */
            recalls?: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description The share of the ten nearest images that its searches should find: 0.5 to 0.999. Each index measures itself against exact
             *     search, and chooses the least effort that reaches this. Absent: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant whose account is charged with all that the collection takes. Empty if it was created without credentials: then only
             *     the limits of the whole cluster apply.
             * @default
             */
            tenant?: string;
            /** @description Further attributes in which searches look for their words: up to 8 names of at most 64 bytes. See Hit.matches. */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description Size of all thumbnails; each replica stores as much. Present with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: uint64
             * @description Never reused, not even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description That of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description Its images have no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        UpdateMatchingImagesResponse: {
            /**
             * Format: uint64
             * @description Collection.uid of the collection that the call was about.
             */
            collection_uid: number;
            /**
             * @description Its done_count is the number of images that it has changed, and its skipped_count of those whose attributes would have
             *     exceeded a limit. Unless it is done, follow it with GetJob.
             */
            job?: components["schemas"]["Job"];
            /** @description For each field in the filter, the number of images that lacked it when the request arrived. The job may pass them over. */
            missing_counts?: {
                [key: string]: number;
            };
            /** @description See ListImagesResponse.unknown_attributes. */
            unknown_attributes?: string[];
        };
        UploadModelFileResponse: {
            /**
             * Format: uint64
             * @description Where to go on. It is the file's size once the file is complete and has its digest. It may fall after a failure.
             */
            received_bytes: number;
        };
        ValueCount: {
            /** Format: uint64 */
            image_count: number;
            value?: components["schemas"]["AttributeValue"];
        };
        /** @description What makes embeddings comparable: model, preprocessing and dimension. */
        VectorSpace: {
            /**
             * Format: uint32
             * @description Dimension of the embeddings: 1 to 8192.
             * @default 0
             */
            dimension?: number;
            /**
             * @description "omma-enc-…" for an encoder's space (a digest of model file, preprocessing and dimension; see Field.vector_space),
             *     or a name chosen by the caller for embeddings that are computed elsewhere.
             * @default
             */
            id?: string;
        };
        /**
         * @description What Omma says of an image's file.
         *     - "keep": It is the best of its copies, it is no copy, or somebody has decided to keep it.
         *     - "spare": Nothing is lost with it: the kept image has all that it has.
         *     - "look": Look for yourself. It is a copy, but something may be lost with it.
         * @enum {string}
         */
        Verdict: "unspecified" | "keep" | "spare" | "look";
        /** @description A field in a query. */
        WeightedField: {
            name: string;
            /**
             * Format: float
             * @description 0.001 to 100. Absent: 1.
             */
            weight?: number;
        };
    };
    responses: never;
    parameters: never;
    requestBodies: never;
    headers: never;
    pathItems: never;
}
export type $defs = Record<string, never>;
export interface operations {
    ListAliases: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListAliasesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    GetAlias: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                alias: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetAliasResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    SetAlias: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                alias: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description The collection's own name, not another alias.
                     * @default
                     */
                    collection?: string;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SetAliasResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DeleteAlias: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                alias: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteAliasResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    GetClusterStatus: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ClusterStatus"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    SetGroupCount: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path?: never;
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * Format: uint32
                     * @description 1 to 4096.
                     * @default 0
                     */
                    group_count?: number;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SetGroupCountResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListMoves: {
        parameters: {
            query?: {
                page_size?: number;
                page_token?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListMovesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    PauseMoves: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PauseMovesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ResumeMoves: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ResumeMovesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    RemoveNode: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                node: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RemoveNodeResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DrainNode: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                node: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DrainNodeResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    UndrainNode: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                node: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UndrainNodeResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListCollections: {
        parameters: {
            query?: {
                page_size?: number;
                page_token?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListCollectionsResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    GetCollection: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetCollectionResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    CreateCollection: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description See Collection.expiry_attribute.
                     * @default
                     */
                    expiry_attribute?: string;
                    /**
                     * @description See Collection.fields. The first VECTOR is the default. Without one and without vector_space, the collection gets one of
                     *     the cluster's default model.
                     * @default []
                     */
                    fields?: components["schemas"]["Field"][];
                    /**
                     * @description See Collection.keep_gps.
                     * @default false
                     */
                    keep_gps?: boolean;
                    /**
                     * @description See Collection.image_url. At most 1024 bytes, beginning with http:// or <https://.>
                     * @default
                     */
                    image_url?: string;
                    /**
                     * @description Cannot be changed later.
                     * @default unspecified
                     */
                    quantization?: components["schemas"]["Quantization"];
                    /**
                     * Format: double
                     * @description See Collection.target_recall.
                     */
                    target_recall?: number;
                    /**
                     * @description See Collection.tenant; a name like that of a collection. Only an admin of all collections may choose it. The default is the
                     *     tenant of the credentials, or else the first collection that they name, or else this one's name.
                     * @default
                     */
                    tenant?: string;
                    /**
                     * @description See Collection.text_attributes.
                     * @default []
                     */
                    text_attributes?: string[];
                    /** @description Short for one entry of fields with this vector space. */
                    vector_space?: components["schemas"]["VectorSpace"];
                    /**
                     * @description By default a thumbnail of each picture is kept, of about 14 KB.
                     * @default false
                     */
                    without_thumbnails?: boolean;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CreateCollectionResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DeleteCollection: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteCollectionResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    UpdateCollection: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description Empties Collection.text_attributes first.
                     * @default false
                     */
                    clear_text_attributes?: boolean;
                    /** @description See Collection.default_field. The field may still be backfilling: searches then miss images. Absent: unchanged. */
                    default_field?: string;
                    /**
                     * @description See Collection.expiry_attribute. Empty: images no longer expire. Absent: unchanged. Rejected if a stored image
                     *     has a value in this attribute that is not a timestamp.
                     */
                    expiry_attribute?: string;
                    /**
                     * @description Turns Collection.keep_gps on, for good. Stored images get their places when they are put with NewImage.reencode.
                     * @default false
                     */
                    keep_gps?: boolean;
                    /** @description See CreateCollectionRequest.image_url. Absent: unchanged. */
                    image_url?: string;
                    /**
                     * Format: double
                     * @description See Collection.target_recall. The indexes follow within seconds for each million images. Absent: unchanged.
                     */
                    target_recall?: number;
                    /** @description Hands the collection to another tenant, which only an admin of all collections may do. Absent: unchanged. */
                    tenant?: string;
                    /**
                     * @description Replaces Collection.text_attributes; that holds for all images at once. Empty: unchanged.
                     * @default []
                     */
                    text_attributes?: string[];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpdateCollectionResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ReadBackup: {
        parameters: {
            query?: {
                backup_token?: string;
                page_token?: string;
            };
            header?: never;
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ReadBackupResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    BeginBackup: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description Only these shard groups; empty: all.
                     * @default []
                     */
                    group_ids?: number[];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BeginBackupResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    CompareCollections: {
        parameters: {
            query?: {
                page_size?: number;
                page_token?: string;
            };
            header?: never;
            path: {
                collection: string;
                reference: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CompareCollectionsResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    CountImages: {
        parameters: {
            query?: {
                attributes?: string[];
                consistency?: components["schemas"]["Consistency"];
                filter?: string;
                max_values?: number;
                period?: components["schemas"]["Period"];
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CountImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    CountImagesByBody: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description Also count the images for each value of these attributes: up to 16.
                     * @default []
                     */
                    attributes?: string[];
                    /** @description Absent: all images. */
                    filter?: components["schemas"]["Filter"];
                    /**
                     * Format: uint32
                     * @description Most values per attribute, most frequent first: 1 to 1000; 0 means 100.
                     * @default 0
                     */
                    max_values?: number;
                    /**
                     * @description Counts each time as the beginning of its day, month or year in UTC. Unspecified: as it is.
                     * @default unspecified
                     */
                    period?: components["schemas"]["Period"];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CountImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DeleteImages: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                    /**
                     * @description 1 to 1000.
                     * @default []
                     */
                    ids?: string[];
                    /**
                     * @description For some of the ids, the Image.etag that the image must still have. Otherwise it stays, and is not counted.
                     * @default {}
                     */
                    if_match?: {
                        [key: string]: string;
                    };
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DeleteMatchingImages: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description Also delete if the filter negates a condition on an attribute that no image has. Otherwise this is an error:
                     *     "color != 'red'" holds for all images if the attribute's name is misspelled.
                     * @default false
                     */
                    allow_unknown_attributes?: boolean;
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                    /** @description Required. Images that change during the call and no longer satisfy the filter are kept. */
                    filter?: components["schemas"]["Filter"];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteMatchingImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListDuplicates: {
        parameters: {
            query?: {
                include_parts?: boolean;
                kind?: components["schemas"]["DuplicateKind"];
                page_size?: number;
                page_token?: string;
            };
            header?: never;
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListDuplicatesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    FindDuplicates: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["FindDuplicatesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DecideDuplicates: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description Leave these out of searches; they are still listed and counted. They must be in groups, and another image of each group
                     *     must be left to stand in for them. An image is only hidden while that one can be found. A search by folder, keywords,
                     *     rating, title or caption finds a hidden image if that one does not satisfy the filter.
                     * @default []
                     */
                    hide?: string[];
                    /**
                     * @description Keep these rather than what Omma proposes. They must be in groups.
                     * @default []
                     */
                    keep?: string[];
                    /** @description The images of each list are never in one group again. All but a representative leave their groups at once, and none is hidden. */
                    not_duplicates?: components["schemas"]["ImageIds"][];
                    /**
                     * @description Forget all decisions about these. Those that had left a group come back with the next job.
                     * @default []
                     */
                    reset?: string[];
                    /**
                     * @description Only forget that these are kept or hidden.
                     * @default []
                     */
                    unhide?: string[];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DecideDuplicatesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    SearchDuplicatesOfImage: {
        parameters: {
            query?: {
                image_id?: string;
            };
            header?: never;
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SearchDuplicatesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    SearchDuplicates: {
        parameters: {
            query?: {
                image_id?: string;
            };
            header?: never;
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["DuplicateQuery"];
                "application/octet-stream": string;
                "multipart/form-data": {
                    /** Format: binary */
                    image?: string;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SearchDuplicatesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    Embed: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description The field whose embeddings these are to be compared with. Empty: that of the model which a search for all of the inputs would use.
                     * @default
                     */
                    field?: string;
                    /** @description 1 to 64. */
                    inputs?: components["schemas"]["EmbedInput"][];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["EmbedResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    AddField: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    field?: components["schemas"]["Field"];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["AddFieldResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DropField: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
                field: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DropFieldResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    GetFieldWeights: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                collection: string;
                field: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetFieldWeightsResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    BatchGetImages: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description 1 to 1000.
                     * @default []
                     */
                    ids?: string[];
                    /** @default false */
                    include_rename_token?: boolean;
                    /** @default false */
                    include_embeddings?: boolean;
                    /** @default false */
                    include_thumbnail?: boolean;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BatchGetImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListImages: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
                filter?: string;
                id_prefix?: string;
                include_embeddings?: boolean;
                include_thumbnail?: boolean;
                order?: components["schemas"]["Order"];
                order_by?: string;
                page_size?: number;
                page_token?: string;
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    UpsertImages: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["NewImages"];
                "multipart/form-data": {
                    image?: string[];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpsertImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    GetImage: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
                include_embeddings?: boolean;
                include_thumbnail?: boolean;
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetImageResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    UpsertImage: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
                "If-Match"?: string;
                "If-None-Match"?: "*";
            };
            path: {
                collection: string;
                id: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["NewImage"];
                "application/octet-stream": string;
                "multipart/form-data": {
                    /** Format: binary */
                    image?: string;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpsertImageResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DeleteImage: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
                "If-Match"?: string;
            };
            path: {
                collection: string;
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    UpdateImage: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
                "If-Match"?: string;
            };
            path: {
                collection: string;
                id: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["AttributeUpdate"];
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpsertImageResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    GetOriginal: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
                size?: number;
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "image/jpeg": string;
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    GetThumbnail: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
                id: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "image/jpeg": string;
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    IngestImages: {
        parameters: {
            query?: {
                collection_uid?: number;
            };
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/x-ndjson": components["schemas"]["NewImage"];
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/x-ndjson": components["schemas"]["IngestResult"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    LearnProjection: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description The collection will never have images of other classes than the labels name. A projection may then be worse for these.
                     * @default false
                     */
                    all_classes?: boolean;
                    /**
                     * @description Only try the methods, and add nothing.
                     * @default false
                     */
                    dry_run?: boolean;
                    /**
                     * @description The field to learn from. Empty: the default field, or the input of that.
                     * @default
                     */
                    input?: string;
                    /**
                     * @description The attribute that has the labels, as strings, integers or bools.
                     * @default
                     */
                    label_attribute?: string;
                    /**
                     * @description The label of each image, by its id: up to 50,000 of at most 256 bytes. Either this or label_attribute.
                     * @default {}
                     */
                    labels?: {
                        [key: string]: string;
                    };
                    /**
                     * @description Name of the new field. Empty: "learned", with a number if that name is taken.
                     * @default
                     */
                    name?: string;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LearnProjectionResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListImagesByBody: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["ListQuery"];
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    Recommend: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description See SearchRequest.attribute_names.
                     * @default []
                     */
                    attribute_names?: string[];
                    /**
                     * @description See Query.collapse_duplicates.
                     * @default false
                     */
                    collapse_duplicates?: boolean;
                    /**
                     * @description Each one steers the interest that it resembles away from it.
                     * @default []
                     */
                    dislikes?: string[];
                    /**
                     * Format: float
                     * @description See Query.diversity. It applies within each interest.
                     */
                    diversity?: number;
                    /**
                     * @description The field to compare. Empty: the collection's default field.
                     * @default
                     */
                    field?: string;
                    filter?: components["schemas"]["Filter"];
                    /** @default false */
                    include_attributes?: boolean;
                    /** @default false */
                    include_thumbnail?: boolean;
                    /**
                     * Format: uint32
                     * @description See Query.k.
                     * @default 0
                     */
                    k?: number;
                    /**
                     * @description Ids of images: at least one, and up to 1000 together with dislikes. None of them is a hit.
                     * @default []
                     */
                    likes?: string[];
                    /**
                     * @description See SearchRequest.page_token. The likes and dislikes may change from page to page.
                     * @default
                     */
                    page_token?: string;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RecommendResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    RestoreCollection: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /** @description With the weights of its projections: see GetFieldWeights. The cluster must have the models of its fields. */
                    metadata?: components["schemas"]["BackupMetadata"];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RestoreCollectionResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    RestoreImages: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                    /**
                     * @description 1 to 256 images with different ids.
                     * @default []
                     */
                    images?: components["schemas"]["BackupImage"][];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RestoreImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    SearchByParameters: {
        parameters: {
            query?: {
                accuracy?: number;
                allow_partial?: boolean;
                attribute_names?: string[];
                box?: string;
                collapse_duplicates?: boolean;
                consistency?: components["schemas"]["Consistency"];
                diversity?: number;
                field?: string[];
                filter?: string;
                group_by?: string;
                group_size?: number;
                image_id?: string;
                include_attributes?: boolean;
                include_hidden?: boolean;
                include_thumbnail?: boolean;
                k?: number;
                leave_one_out?: boolean;
                min_relevance?: number;
                min_score?: number;
                page_token?: string;
                parse_dates?: boolean;
                text?: string;
                text_weight?: number;
                without_regions?: boolean;
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SearchResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    Search: {
        parameters: {
            query?: {
                accuracy?: number;
                allow_partial?: boolean;
                attribute_names?: string[];
                box?: string;
                collapse_duplicates?: boolean;
                consistency?: components["schemas"]["Consistency"];
                diversity?: number;
                field?: string[];
                filter?: string;
                group_by?: string;
                group_size?: number;
                image_id?: string;
                include_attributes?: boolean;
                include_hidden?: boolean;
                include_thumbnail?: boolean;
                k?: number;
                leave_one_out?: boolean;
                min_relevance?: number;
                min_score?: number;
                page_token?: string;
                parse_dates?: boolean;
                text?: string;
                text_weight?: number;
                without_regions?: boolean;
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["Query"];
                "application/octet-stream": string;
                "multipart/form-data": {
                    /** Format: binary */
                    image?: string;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SearchResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    BatchSearch: {
        parameters: {
            query?: {
                allow_partial?: boolean;
                consistency?: components["schemas"]["Consistency"];
            };
            header?: {
                "omma-session-token"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": components["schemas"]["Queries"];
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BatchSearchResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListSubscriptions: {
        parameters: {
            query?: {
                page_token?: string;
            };
            header?: never;
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListSubscriptionsResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    CreateSubscription: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
                subscription: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /** @description See Query.box. */
                    box?: components["schemas"]["BoundingBox"];
                    embedding?: number[];
                    /**
                     * @description The field to compare; not one in the background. Empty: as for a search.
                     * @default
                     */
                    field?: string;
                    /** @description Up to 4 KiB. */
                    filter?: components["schemas"]["Filter"];
                    /** @default  */
                    image_id?: string;
                    /** Format: float */
                    min_relevance?: number;
                    /**
                     * Format: float
                     * @description See Query.min_score and Query.min_relevance. Without both, the least relevance is 0.5: images that really match.
                     */
                    min_score?: number;
                    /**
                     * @description What to look for: one of these four, or none if the filter alone decides. See Query. Colors among the words are a condition.
                     * @default
                     */
                    image?: string;
                    /**
                     * Format: double
                     * @description 1 second to 90 days. Absent: 7 days.
                     */
                    retention?: number;
                    /** @default  */
                    text?: string;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CreateSubscriptionResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DeleteSubscription: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
                subscription: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteSubscriptionResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListEvents: {
        parameters: {
            query?: {
                cursor?: string;
                include_attributes?: boolean;
                only_new?: boolean;
                page_size?: number;
                wait?: number;
            };
            header?: never;
            path: {
                collection: string;
                subscription: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListEventsResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    FollowEvents: {
        parameters: {
            query?: {
                cursor?: string;
                include_attributes?: boolean;
                only_new?: boolean;
            };
            header?: never;
            path: {
                collection: string;
                subscription: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/event-stream": components["schemas"]["Event"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    UpdateAttributes: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                    /** @description 1 to 1000 updates with different ids. Their conditions may have 256 KiB in total. */
                    updates?: components["schemas"]["AttributeUpdate"][];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpdateAttributesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    UpdateMatchingImages: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                collection: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description Updates all images. There must be no filter.
                     * @default false
                     */
                    all_images?: boolean;
                    /**
                     * @description See DeleteMatchingImagesRequest.allow_unknown_attributes.
                     * @default false
                     */
                    allow_unknown_attributes?: boolean;
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                    /**
                     * @description Required, unless all_images is set. An image is only updated if it satisfies the filter at that moment. Images that are
                     *     written before the job has ended may or may not be updated.
                     */
                    filter?: components["schemas"]["Filter"];
                    /** @default [] */
                    remove?: string[];
                    /**
                     * @description See AttributeUpdate.set and AttributeUpdate.remove.
                     * @default {}
                     */
                    set?: {
                        [key: string]: components["schemas"]["AttributeValue"];
                    };
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpdateMatchingImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListJobs: {
        parameters: {
            query?: {
                collection?: string;
            };
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListJobsResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    GetJob: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                job_id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetJobResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    CancelJob: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                job_id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CancelJobResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    PauseJob: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                job_id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PauseJobResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ResumeJob: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                job_id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ResumeJobResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListSkippedImages: {
        parameters: {
            query?: {
                page_size?: number;
                page_token?: string;
            };
            header?: never;
            path: {
                job_id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListSkippedImagesResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    UploadModelFile: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description Up to 4 MiB.
                     * @default
                     */
                    data?: string;
                    /**
                     * @description See ModelFile.digest.
                     * @default
                     */
                    digest?: string;
                    /**
                     * Format: uint64
                     * @description Position of the data in the file. They are ignored unless this is the latest received_bytes.
                     * @default 0
                     */
                    offset?: number;
                    /**
                     * Format: uint64
                     * @description Of the whole file.
                     * @default 0
                     */
                    size_bytes?: number;
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UploadModelFileResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    ListModels: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListModelsResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    LoadModel: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                model: string;
            };
            cookie?: never;
        };
        requestBody?: {
            content: {
                "application/json": {
                    /**
                     * @description Up to 64 files that were uploaded; none for a built-in model.
                     * @default []
                     */
                    files?: components["schemas"]["ModelFile"][];
                };
            };
        };
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LoadModelResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
    DeleteModel: {
        parameters: {
            query?: never;
            header?: {
                "Idempotency-Key"?: string;
            };
            path: {
                model: string;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Done. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteModelResponse"];
                };
            };
            /** @description Why not. */
            default: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["Error"];
                };
            };
        };
    };
}
