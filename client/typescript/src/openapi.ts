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
        /** @description Returns one alias. Fails with ALIAS_NOT_FOUND if it does not exist. */
        get: operations["GetAlias"];
        /** @description Creates an alias, or atomically switches it to another collection. Every RPC accepts an alias in place of a collection name, except those that create, update or delete collections. Access is checked against the collection. The coordinator that handles this request sees the change immediately, and the others within about a second. */
        put: operations["SetAlias"];
        post?: never;
        /** @description Deletes an alias, but not its collection. */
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
        /** @description Returns the status of the cluster. Queries every shard node, and lists those that do not respond as unreachable. */
        get: operations["GetClusterStatus"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/erasures": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Starts an erasure: every shard node rewrites its files, so that no byte of anything that has been deleted so far remains in its data folder. GetErasure shows the progress. Nodes also erase on their own, once a day. */
        post: operations["EraseDeletedData"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/erasures/{erasure_id}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns which shard nodes have completed an erasure. */
        get: operations["GetErasure"];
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
        /** @description Lists the replicas that are moving between nodes (at most one per group), and the slots that are moving between groups. */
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
        /** @description Permanently removes a drained node. It can only rejoin as a new node with an empty data directory. */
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
        /** @description Starts moving all replicas off a node. NodeStatus.state shows when the node is drained. */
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
    "/v1/cluster/recover": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Forms new quorums from the surviving replicas, after a group has permanently lost the majority of its nodes. Acknowledged writes that only the lost nodes had are lost, and those nodes can never rejoin with their data.  Without lost_node_ids, this is a dry run. If every group has a quorum, nothing is changed. It is therefore safe to repeat the request, which also completes an interrupted recovery. */
        post: operations["RecoverCluster"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/cluster/replication-factor": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        /** @description Sets the number of replicas of each shard group. The cluster then adds or removes replicas in the background; GetClusterStatus and ListMoves show the progress. Setting the current number changes nothing.  Fails with TOO_FEW_NODES if the number is raised above that of the active nodes that have room for data. */
        put: operations["SetReplicationFactor"];
        post?: never;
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
        /** @description Creates a collection. Fails with ALREADY_EXISTS if the name is taken, unless this is a retry with the same request ID. */
        put: operations["CreateCollection"];
        post?: never;
        /** @description Deletes a collection, and frees its name. Unless purge is set, its data is retained for the time in the coordinator's --deleted-collection-retention, and can be recovered with UndeleteCollection. Fails with COLLECTION_IN_USE if the collection has an alias. */
        delete: operations["DeleteCollection"];
        options?: never;
        head?: never;
        /** @description Updates the settings that are present in the request. */
        patch: operations["UpdateCollection"];
        trace?: never;
    };
    "/v1/collections/{collection}/activities": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns a collection, and the progress of the work that `omma serve FOLDER` does for it. */
        get: operations["ListActivities"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/backup": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Takes a snapshot of a collection in each shard group. The snapshots can be read while writes continue. */
        post: operations["BeginBackup"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/backup/read": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Returns one page of a snapshot's images. Fails with BACKUP_EXPIRED if the snapshot was not read for two minutes, or if its replica has restarted or was removed. In that case, begin the backup of all groups again.  For an incremental backup, read each page with digests_only, and then request the missing images by their keys. */
        post: operations["ReadBackup"];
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
        /** @description Lists the images of a collection that have duplicates in another collection, one page at a time. It needs no job, and stores nothing. */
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
        /** @description Counts the images that match a filter, in total and for each value of some attributes (facets). */
        get: operations["CountImages"];
        put?: never;
        /** @description Counts the images that match a filter, in total and for each value of some attributes (facets). */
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
        /** @description Deletes images by ID. Ignores IDs that do not exist. */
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
        /** @description Starts a job that deletes the images that satisfy a filter, and waits up to two seconds for it to end. The job is queued behind the collection's earlier updates and deletions by filter. Later writes take effect after it. */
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
        /** @description Lists the groups that the latest job found, ordered by ID. */
        get: operations["ListDuplicates"];
        put?: never;
        /** @description Starts a job that groups the duplicates in a collection. The result covers every write that was acknowledged before this request. If such a job is already running, the new job is queued. If one is already queued, that job is returned instead. A job only examines images that are new or changed since the previous job. */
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
        /** @description Stores a user's decisions about duplicates. A decision lasts until it is reset, or until the image's content is replaced. */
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
        /** @description Returns the stored duplicates of one image. It needs no job, and stores nothing. */
        get: operations["SearchDuplicatesOfImage"];
        put?: never;
        /** @description Returns the stored duplicates of one image. It needs no job, and stores nothing. */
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
        /** @description Returns the embeddings of up to 64 images or strings, with a separate result for each. It stores nothing. */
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
        /** @description Adds a field: another model (`omma collection add-model`), regions, or a computed value.  Unless clients supply the values, a job backfills them from the thumbnails or from the input field, without downtime. A new VECTOR field becomes the default once it is backfilled, unless a user has chosen a default in the meantime. Adding a field that already exists restarts its backfill, unless the backfill is still running. Fails with FIELD_EXISTS if a different field has the same name. */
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
        /** @description Drops a field. Its values are deleted within seconds. Its model is deleted too, if no other field uses it and the caller may delete models. Fails with FIELD_IN_USE if a projection or a subscription depends on the field. The default field can only be dropped if another model's field is ready to become the default. */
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
        /** @description Returns the matrix that a "projection", "tags" or "map" field applies to embeddings, or a field's query_sample. */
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
        /** @description Returns up to 1000 images, omitting those that do not exist. The response is limited to 4 MiB: see remaining_ids. */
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
        /** @description Lists images with pagination, ordered by ID, creation time or an attribute. An image is returned exactly once if it exists during the whole listing and its sort key does not change. */
        get: operations["ListImages"];
        put?: never;
        /** @description Inserts or replaces a batch of images, with a separate result for each. Shortly before the deadline (30 s by default), the images that have been processed are stored, and the others fail with OVERLOADED. Resend those, or retry the request to resume it. If no image has been processed, the whole request fails with OVERLOADED. */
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
        /** @description Returns one image. Fails with NOT_FOUND if it does not exist. */
        get: operations["GetImage"];
        /** @description Stores one image, replacing any existing image with the same ID. */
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
    "/v1/collections/{collection}/images/{id}/download": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the original file unchanged, with all its metadata. Requires `omma serve --originals`. */
        get: operations["DownloadOriginal"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/images/{id}/original": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the original image as a screen-sized JPEG. Requires `omma serve --originals`. */
        get: operations["GetOriginal"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/images/{id}/playback": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns the video file of a frame, or a `Range` of it. Requires `omma serve --originals`. */
        get: operations["PlayVideo"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/images/{id}/playback-ticket": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Returns a ticket for a player that cannot send headers. Fails if the video is unavailable. */
        get: operations["GetPlaybackTicket"];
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
        /** @description Upserts a stream of images, one on each line. Each is acknowledged when it is durable, in any order. Images with the same ID are written in order. An invalid image gets an error, but does not end the stream. Embeddings are written in batches, unless the request has an Idempotency-Key. */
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
        /** @description Fits a linear projection that brings images with the same label closer together, and evaluates it on held-out images and classes. If it improves retrieval, it is added as a new field: see AddField. This takes several seconds. */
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
        /** @description Lists images with pagination, ordered by ID, creation time or an attribute. An image is returned exactly once if it exists during the whole listing and its sort key does not change. */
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
        /** @description Recommends images based on liked and disliked examples. The likes are clustered into interests, and each interest contributes a proportional share of the hits. */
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
        /** @description Creates a collection with the settings, fields and subscriptions of a backup. If an identical collection exists, only its default field and missing subscriptions are restored. Fails with COLLECTION_EXISTS if its settings or fields differ. Continue with RestoreImages and FinishRestore. Then call AddField for each field that was still being computed for existing images when the backup was taken. This restarts the computation. */
        post: operations["RestoreCollection"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/collections/{collection}/restore/finish": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Ends a restore that was begun with a backup_id, and opens the collection for writes. RestoreImages requests of that restore have no effect afterward, even if they were sent earlier. Repeating the call has no effect. */
        post: operations["FinishRestore"];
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
        /** @description Stores images exactly as they were backed up. Never replaces or deletes a stored image. IDs and attributes are checked against the default limits, even if server flags set lower ones, because the backup may predate the flags. */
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
        /** @description Runs one query, and returns a page of hits. */
        get: operations["SearchByParameters"];
        put?: never;
        /** @description Runs one query, and returns a page of hits. */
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
        /** @description Runs up to 64 queries, with a separate result for each. A query whose hits do not fit into the 4 MiB response fails with MESSAGE_TOO_LARGE, and should be sent to Search instead. */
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
        /** @description Creates a subscription. After it returns, each upsert or update that creates or changes a matching image produces exactly one event. See CreateSubscriptionRequest.report_removals for other changes, such as deletions and restores. Fails with SUBSCRIPTION_EXISTS if the name is taken. */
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
        /** @description Returns the events after a cursor. The events of all acknowledged writes are visible. */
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
        /** @description Streams the events after a cursor, and then each new event. The first message is sent immediately, and another at least every 15 seconds. If the stream ends, reconnect with the last cursor. */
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
        /** @description Sets and removes attributes of stored images (a partial update). Each update is atomic and has its own result, so concurrent updates of different attributes all take effect. */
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
        /** @description Starts a job that sets and removes attributes of the images that satisfy a filter, and waits up to two seconds for it to end. The job is queued behind the collection's earlier updates and deletions by filter. Later writes take effect after it. */
        post: operations["UpdateMatchingImages"];
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/deleted-collections": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** @description Lists the deleted collections that the caller can undelete, ordered by UID. */
        get: operations["ListDeletedCollections"];
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/deleted-collections/{collection}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        post?: never;
        /** @description Permanently removes the data of a deleted collection, without waiting for its purge time. It never affects a collection that has not been deleted. */
        delete: operations["PurgeCollection"];
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/v1/deleted-collections/{collection}/undelete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** @description Recovers a deleted collection with its images, settings and subscriptions. Backfills continue, but other jobs stay canceled. Fails with COLLECTION_EXISTS if the name has been reused: set new_name in that case. */
        post: operations["UndeleteCollection"];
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
        /** @description Lists all unfinished jobs and the latest 100 finished ones, newest first. */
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
        /** @description Returns one job. Fails with JOB_NOT_FOUND if it does not exist, or is no longer retained. */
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
        /** @description Permanently stops a job after its current step. Completed work is not rolled back. */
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
        /** @description Pauses a job until ResumeJob. Each shard group first finishes its current step, which takes about two seconds. A paused update still applies to an image before a write by ID changes that image. Fails with JOB_ENDED if the job is done or canceled. Only admins can pause, resume or cancel backfill jobs. */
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
        /** @description Resumes a paused or failed job where it stopped. Retrying a ResumeJob, PauseJob or CancelJob request returns the job's current state. */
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
        /** @description Lists the images that a job skipped and that are still unprocessed, ordered by ID. Requires read permission. */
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
        /** @description Uploads a chunk of a model file. A request without data returns how many bytes the cluster already has. Files that belong to no model are deleted after an hour. */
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
        /** @description Makes the shard nodes fetch, verify and load a model. Poll until the response contains the model, which is then registered in the cluster. Fails with UNUSABLE_MODEL if a node cannot run it or has too little memory, and with MODEL_EXISTS if a different model has the same name. */
        put: operations["LoadModel"];
        post?: never;
        /** @description Deletes a model that no field uses. DropField also deletes a model that it leaves unused, if the caller is an admin of all collections. */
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
        /**
         * @description Why an image has left its collection, although no client has deleted it. Searches, listings and counts omit an absent
         *     image. Omma forgets it when its ID is upserted or deleted, or when a delete by filter matches it.
         *     - "missing": Its file has disappeared: see DeleteImagesRequest.as_missing. Everything except the thumbnail and the computed
         *     embeddings is remembered for 30 days.
         *     - "expired": It was indexed from a folder, and has expired. Its ID, content digest and expiry time are remembered until it is
         *     deleted as missing, so that indexing the folder does not store it again.
         * @enum {string}
         */
        Absence: "unspecified" | "missing" | "expired";
        /** @description Work that is in progress. */
        Activity: {
            /**
             * Format: uint64
             * @description The amount of completed work. The unit depends on `kind`.
             */
            done: number;
            kind: components["schemas"]["ActivityKind"];
            /**
             * Format: uint64
             * @description The total amount of work, or 0 if it is unknown.
             */
            total: number;
        };
        /**
         * @description A kind of work that `omma serve` does for a collection.
         *     - "indexing": Indexing a folder. Progress is counted in files.
         *     - "downloading_model": Downloading a model. Progress is counted in bytes.
         *     - "loading_model": Loading a downloaded model.
         *     - "backfilling": Computing a new model's embeddings for the stored images. Progress is counted in images.
         * @enum {string}
         */
        ActivityKind: "indexing" | "downloading_model" | "loading_model" | "backfilling";
        /** @description A named set of images. */
        AddFieldResponse: {
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * Format: uint64
             * @description The job that backfills the field, or 0 if clients supply its values.
             */
            job_id: number;
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        /** @description An alternative name for a collection. */
        Alias: {
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** @description Follows the rules for collection names, and differs from all of them. */
            name: string;
        };
        /** @description Number of images for each value of an attribute. Each string of a list counts separately. */
        AttributeCounts: {
            attribute: string;
            /**
             * @description An omitted value may be more frequent than a returned one, because the attribute has too many distinct values to
             *     compare them all. The returned counts are still exact.
             */
            ranking_uncertain: boolean;
            /** @description Some values were omitted because of max_values or the size of the response. */
            truncated: boolean;
            /** @description Ordered by descending count. */
            values: components["schemas"]["ValueCount"][];
        };
        /** @description The names by which a set of images can be filtered and sorted: attributes, file attributes and the values of fields. */
        AttributeSchema: {
            /** @description Up to 1000, ordered by descending count and then by name. */
            attributes: components["schemas"]["AttributeUsage"][];
            /** @description There are too many names, so some were omitted, and the counts may be too low. */
            truncated: boolean;
        };
        /**
         * @description The declared type of an attribute. An attribute of type STRING, INTEGER or FLOAT may also hold a list.
         *     - "timestamp": Converts ISO 8601 strings, such as "2026-03-01" and "2026-03-01T12:00:00Z". The default time zone is UTC.
         * @enum {string}
         */
        AttributeType: "unspecified" | "string" | "integer" | "float" | "boolean" | "timestamp";
        /** @description A partial update of one stored image. */
        AttributeUpdate: {
            /**
             * @description Updates the image only if it satisfies this filter of up to 4 KiB, such as "revision < 7". Otherwise its error is
             *     CONDITION_NOT_MET.
             */
            condition?: components["schemas"]["Filter"];
            /**
             * Format: uint64
             * @description See NewImage.external_version. An update that fails does not advance the version.
             */
            external_version?: number;
            /**
             * @description The file attributes to add or overwrite, except boxes: see NewImage.file_attributes. The image must have been
             *     stored from a file.
             * @default {}
             */
            file_attributes?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description If the image does not exist or has expired, the update fails with IMAGE_NOT_FOUND, or with IMAGE_CHANGED if
             *     if_match is set.
             * @default
             */
            id?: string;
            /**
             * @description See NewImage.if_match.
             * @default
             */
            if_match?: string;
            /**
             * @description Up to 64 attributes to remove, which must not appear in set. Missing attributes are ignored.
             * @default []
             */
            remove?: string[];
            /**
             * @description Removes all attributes that are not in set.
             * @default false
             */
            remove_others?: boolean;
            /**
             * @description The attributes to add or overwrite. The limits of NewImage.attributes apply to the result.
             * @default {}
             */
            set?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
        };
        /** @description How many images have an attribute, and the types of its values. */
        AttributeUsage: {
            attribute: string;
            /** Format: uint64 */
            image_count: number;
            /** @description A list has the type of its members, and the members of a list of numbers are floats. */
            types: components["schemas"]["AttributeType"][];
        };
        /** @description A string, a number, a boolean, a list of strings or numbers, or a timestamp. */
        AttributeValue: string | number | boolean | string[] | number[] | {
            /** Format: date-time */
            time: string;
        };
        /** @description A complete stored image, or the tombstone of a deleted one. */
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
             * Format: uint64
             * @description See Image.external_version.
             */
            external_version?: number;
            /**
             * @description See Image.id.
             * @default
             */
            id?: string;
            /**
             * @description The image was deleted, and only id and external_version are set. Restoring a tombstone restarts its retention
             *     period: see Collection.tombstone_retention.
             *
             *     The tombstone of an absent image (see Image.absence) has content_digest and values instead, and external_version is
             *     optional. Its create_time is when the image went missing, and is not set for an expired image.
             * @default false
             */
            is_tombstone?: boolean;
            /**
             * @description The values of all fields, including the built-in ones.
             * @default []
             */
            values?: components["schemas"]["BackupValue"][];
        };
        /** @description Everything that belongs to a collection, except for its images. */
        BackupMetadata: {
            collection?: components["schemas"]["Collection"];
            /**
             * @description The saved queries, ordered by creation time. Their events (the matches that they have found) are not backed up.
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
             * @description An encoded EmbeddingsValue, AttributeValue or AttributesValue, or plain bytes, depending on the field's kind.
             * @default
             */
            value?: string;
        };
        BatchGetImagesResponse: {
            /** @description In the order of the request, without those that do not exist. */
            images: components["schemas"]["Image"][];
            /** @description The trailing IDs of the request that did not fit into the response. Request them again. */
            remaining_ids: string[];
        };
        BatchSearchResponse: {
            /** @description In the order of the request. */
            results: components["schemas"]["BatchSearchResult"][];
        };
        BatchSearchResult: {
            coverage?: components["schemas"]["Coverage"];
            error?: components["schemas"]["Failure"];
            /** @description One for each entry of Query.facets, in the same order. Only returned with the first page. */
            facets?: components["schemas"]["FacetCounts"][];
            /** @description The fields that were searched. */
            fields?: string[];
            /**
             * @description Verified hits come first. The others are ordered by descending score and then by ID, unless Query.diversity or
             *     Query.order_by is set.
             */
            hits?: components["schemas"]["Hit"][];
            /**
             * @description For each field that the query uses, the number of images in the collection that have no value
             *     for it, for example because a job has not computed it yet. Fields that all images have are omitted. The hits may be
             *     incomplete if this is not empty. The counts may be too high during resharding.
             */
            missing_counts?: {
                [key: string]: number;
            };
            /**
             * @description The attributes that the filter compares with a value of the wrong type: a string instead of a number, as in
             *     "price = '8'", or vice versa. The filter and the boosts are checked as for unknown_attributes. Also lists the
             *     attributes of range facets that are not numbers, and that of order_by if it has numbers that are stored as strings.
             */
            mistyped_attributes?: string[];
            /**
             * @description Empty if there are no more hits. The page that a token leads to may be empty. The token does not
             *     expire, and every coordinator accepts it. It grows by 8 characters for each hit, and for each group_by value.
             */
            next_page_token?: string;
            /** @description The objects in the query image, in descending order of score. Only returned with Query.objects, on the first page. */
            objects?: components["schemas"]["ObjectHits"][];
            /** @description Absent unless the query text has a negation, or a date that was parsed: see Query.parse_dates. */
            parsed_query?: components["schemas"]["ParsedQuery"];
            /** @description The work of each step, in the order of execution. Only returned with Query.explain. */
            steps?: components["schemas"]["SearchStep"][];
            timings?: components["schemas"]["SearchTimings"];
            /** @description The size of the result set: see Query.include_total. Only returned with the first page. */
            total?: components["schemas"]["Total"];
            /** @description The page has fewer than k hits only because more would not fit into 4 MiB. The next page has the rest. */
            truncated?: boolean;
            /**
             * @description Attributes in the query that no image has, and that are probably misspelled. The filter is only checked if no image
             *     matches it, and boosts only if no hit is boosted, or with Query.explain. Facets, order_by and group_by are checked
             *     if no hit has their attribute.
             */
            unknown_attributes?: string[];
            /** @description The query words that are outside the model's vocabulary, and that match no hit as keywords. */
            unknown_words?: string[];
        };
        BeginBackupResponse: {
            /** @description See GetClusterStatusResponse.cluster_id. Collection UIDs and epochs are only unique within a cluster. */
            cluster_id: string;
            group_backups: components["schemas"]["GroupBackup"][];
            /**
             * Format: uint64
             * @description The version of the cluster's routing map when the snapshots were taken.
             */
            map_epoch: number;
            /** @description The snapshots contain exactly the fields listed here, even if the schema changes later. */
            metadata?: components["schemas"]["BackupMetadata"];
        };
        /**
         * @description Raises or lowers hits by their attributes, such as stock, popularity or age.
         *
         *     A boost has a *strength* from 0 to 1 for each image, and moves the image by its weight times that strength. The
         *     strength is 0 if the image lacks the attribute. For a list, the member with the highest strength counts. Set exactly
         *     one of filter, value, time_decay and value_decay.
         */
        Boost: {
            /** @description The strength is 1 for the images that match this filter. */
            filter?: components["schemas"]["Filter"];
            time_decay?: components["schemas"]["TimeDecay"];
            value?: components["schemas"]["ValueBoost"];
            value_decay?: components["schemas"]["ValueDecay"];
            /**
             * Format: float
             * @description -3 to 3, on the scale of Hit.relevance, so that it has the same effect with every calibrated model. A weight of 1
             *     lifts an unrelated image (0.05) to the rank of a match (0.5), and a match to the rank of a very good one (0.95).
             *     Without calibration, 1 corresponds to a cosine similarity of 0.1. Default: 0.3.
             */
            weight?: number;
        };
        /**
         * @description A rectangle in an image, after its Exif orientation is applied. Coordinates are fractions of the width and height,
         *     from 0 to 1, measured from the top left corner.
         */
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
        /** @description The box's left, top, width and height as fractions of the image size, in an object, a list or a comma-separated string. */
        Box: components["schemas"]["BoundingBox"] | number[] | string;
        /** @description A long-running operation on the images of a collection. */
        CancelJobResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description The number of images that the job has changed or deleted. For duplicate detection, the approximate number of images
             *     that it has examined.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or canceled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description The recent throughput, or 0 if the job is not running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description For a failed job, the cause. For a running job, the latest error that it is retrying, other than overload. For a
             *     queued job, a note if the job ahead of it is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description The approximate number of images that remain to be processed.
             */
            remaining_count: number;
            /** @description A read with this token sees all of the job's writes so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description The number of images that could not be fully processed. For duplicate detection, it includes the images that earlier
             *     jobs skipped. ListSkippedImages lists them, except for jobs of the kind UPDATE_MATCHING.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        /** @description The result of NewImage.check_against. */
        CheckResult: {
            /** @description Up to 16 images of the other collection that match, the closest first. */
            matches?: components["schemas"]["Duplicate"][];
            verdict: components["schemas"]["CheckVerdict"];
        };
        /**
         * @description Whether an image shows one of the images of another collection.
         *     - "matched": The image, or a frame of it, is a copy: perhaps cropped, recolored, or partly covered by captions or stickers. Its
         *     relation either lacks DIFFERENCE_CONTENT, or also has DIFFERENCE_PARTIAL.
         *     - "incomplete": No match was found, but one may have been missed: see SearchDuplicatesResponse.incomplete.
         * @enum {string}
         */
        CheckVerdict: "unspecified" | "passed" | "matched" | "incomplete";
        /** @description The health of the cluster, as one coordinator sees it. The messages are for people, and may change between versions. */
        ClusterHealth: {
            /** @description Why the cluster is not healthy, the most serious problem first. */
            problems: string[];
            state: components["schemas"]["HealthState"];
            /** @description Risks that do not affect the state, such as a quorum that depends on one zone. */
            warnings: string[];
        };
        ClusterStatus: {
            cluster_id: string;
            /** @description The encoder nodes that are connected to a reachable shard node. */
            encoder_nodes: components["schemas"]["EncoderNodeStatus"][];
            /**
             * Format: uint64
             * @description Increases with each change of the cluster map.
             */
            epoch: number;
            /** @description The metadata group (ID 0) first, then the shard groups. */
            groups: components["schemas"]["GroupStatus"][];
            health?: components["schemas"]["ClusterHealth"];
            /** @description Moves are paused until ResumeMoves. */
            moves_paused: boolean;
            nodes: components["schemas"]["NodeStatus"][];
            /**
             * @description The nodes that hold a copy of every shard group and serve searches, but never vote. They are not among the nodes,
             *     and do not affect the state of the cluster's health.
             */
            read_replicas: components["schemas"]["NodeStatus"][];
            /**
             * Format: uint32
             * @description Requested number of replicas of each shard group. It is reached once every shard group lists that many replicas.
             */
            replication_factor: number;
            /** @description Request counts and latencies for each RPC, since this coordinator started. */
            requests: components["schemas"]["RequestCount"][];
            /**
             * Format: uint32
             * @description Requested number of shard groups.
             */
            target_group_count: number;
            /** @description The vector space of the cluster's default model. A node that is started with a different model is not ready. */
            vector_space?: components["schemas"]["VectorSpace"];
            /** @description The version of the coordinator that handled the request. */
            version: string;
        };
        /** @description A named set of images. */
        Collection: {
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        CollectionActivities: {
            activities: components["schemas"]["Activity"][];
            collection: components["schemas"]["Collection"];
        };
        CompareCollectionsResponse: {
            /**
             * Format: uint32
             * @description The number of images that were checked for this page.
             */
            checked_count: number;
            /** @description The checked images that have duplicates or similar shots, ordered by ID. */
            images: components["schemas"]["DuplicatesOfImage"][];
            /** @description Empty after the last page. */
            next_page_token: string;
            /**
             * Format: uint32
             * @description The number of checked images for which some comparisons were skipped, so that duplicates may be missing. The cause
             *     can be in either collection: see SearchDuplicatesResponse.incomplete.
             */
            skipped_count: number;
        };
        /**
         * @description Which writes a read must see.
         *     - "unspecified": Same as CONSISTENCY_LINEARIZABLE.
         *     - "linearizable": Sees every write that was acknowledged to any client before the read began.
         *     - "session": Sees every write whose session token the request has.
         *     - "any": Reads from any replica, which may lag behind. This level is the fastest, and works even while a shard group has no
         *     leader.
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
            /** @description Only returned with include_schema. */
            schema?: components["schemas"]["AttributeSchema"];
            /** @description Filter attributes that no image has, and that are probably misspelled. Only set if no image matches the filter. */
            unknown_attributes?: string[];
        };
        /** @description Which shard groups contributed to a result. */
        Coverage: {
            /** @description One entry for each group that failed. */
            failures: components["schemas"]["GroupFailure"][];
            /**
             * Format: uint32
             * @description The number of shard groups that responded successfully.
             */
            successful_groups: number;
            /**
             * Format: uint32
             * @description The number of shard groups that were queried.
             */
            total_groups: number;
        };
        /** @description A named set of images. */
        CreateCollectionResponse: {
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        /** @description A stored query. */
        CreateSubscriptionResponse: {
            /**
             * Format: double
             * @description See CreateSubscriptionRequest.appearance_gap.
             */
            appearance_gap?: number;
            /** @description The part of the query image that is compared. Absent: all of it. */
            box?: components["schemas"]["BoundingBox"];
            /** Format: date-time */
            create_time?: string;
            /** @description The field that is searched. Empty if the subscription only has a filter. */
            field: string;
            /** @description The filter, as it was sent. Absent: all images. */
            filter?: components["schemas"]["Filter"];
            /** @description The ID of the query image, if the query is a stored image. */
            image_id: string;
            /**
             * Format: float
             * @description The relevance that corresponds to min_score. Absent if events have no relevance.
             */
            min_relevance?: number;
            /**
             * Format: float
             * @description Images with this score or a higher one match.
             */
            min_score: number;
            /** @description Follows the rules for collection names. Unique within its collection. */
            name: string;
            /** @description See CreateSubscriptionRequest.once_per_file. */
            once_per_file: boolean;
            /** @description CreateSubscriptionRequest.parse_dates was set, and the text has a date. */
            parse_dates: boolean;
            /** @description CreateSubscriptionRequest.parse_negations was set, and the text has a negation. */
            parse_negations: boolean;
            /** @description See CreateSubscriptionRequest.report_removals. */
            report_removals: boolean;
            /**
             * Format: double
             * @description Events are kept for this long, and deleted soon after.
             */
            retention?: number;
            /** @description The query text, if the query is text. */
            text: string;
        };
        DecideDuplicatesResponse: {
            session_token?: string;
        };
        /**
         * @description A user's decision about a duplicate.
         *     - "unspecified": No decision.
         * @enum {string}
         */
        Decision: "kept" | "hidden" | "unspecified";
        DeleteAliasResponse: Record<string, never>;
        DeleteCollectionResponse: {
            /**
             * Format: date-time
             * @description See DeletedCollection.purge_time. Absent if the collection has been purged.
             */
            purge_time?: string;
            /**
             * Format: uint64
             * @description See DeletedCollection.uid.
             */
            uid: number;
        };
        DeleteImagesResponse: {
            /**
             * Format: uint64
             * @description The Collection.uid that the request resolved to.
             */
            collection_uid: number;
            /**
             * Format: uint32
             * @description Number of images that were deleted.
             */
            deleted_count: number;
            session_token?: string;
            /**
             * Format: uint32
             * @description Number of deletions that were ignored, because the ID already has the same or a greater external version.
             */
            stale_count: number;
        };
        DeleteMatchingImagesResponse: {
            /**
             * Format: uint64
             * @description The Collection.uid that the request resolved to.
             */
            collection_uid: number;
            /** @description Its done_count is the number of deleted images. Poll GetJob until it is done. */
            job?: components["schemas"]["Job"];
            /** @description For each field in the filter, the number of images that lacked it when the request arrived. The job may miss them. */
            missing_counts?: {
                [key: string]: number;
            };
            /** @description See ListImagesResponse.unknown_attributes. */
            unknown_attributes?: string[];
        };
        DeleteModelResponse: Record<string, never>;
        DeleteSubscriptionResponse: Record<string, never>;
        /**
         * @description A collection that was deleted, but can still be undeleted. It keeps its memory and disk space, and counts toward
         *     quotas.
         */
        DeletedCollection: {
            /** Format: date-time */
            delete_time?: string;
            /**
             * Format: uint64
             * @description The number of images just before the deletion. Absent if a shard group did not respond then.
             */
            image_count?: number;
            /**
             * Format: uint64
             * @description See Collection.memory_bytes. Measured together with image_count.
             */
            memory_bytes?: number;
            name: string;
            /**
             * Format: date-time
             * @description When the data will be removed permanently.
             */
            purge_time?: string;
            /** @description See Collection.tenant. */
            tenant: string;
            /**
             * Format: uint64
             * @description See Collection.uid. Distinguishes deleted collections that have the same name.
             */
            uid: number;
        };
        /** @description An object in an image. */
        DetectedObject: {
            box?: components["schemas"]["BoundingBox"];
            /** @description One of ObjectSettings.labels. */
            label: string;
            /**
             * Format: float
             * @description The detector's confidence: 0 to 1.
             */
            score: number;
        };
        /**
         * @description How two images differ after alignment.
         *     - "grayscale": One of them is grayscale.
         *     - "sharpness": One is blurred, or more compressed.
         *     - "overlay": One has a caption or a watermark.
         *     - "partial": With CONTENT: only a part differs, and most of the picture is unchanged, as with a large caption or a sticker.
         * @enum {string}
         */
        Difference: "unspecified" | "rotated" | "mirrored" | "brightness" | "colors" | "content" | "grayscale" | "sharpness" | "overlay" | "partial";
        DrainNodeResponse: {
            node_id: string;
        };
        /** @description A named set of images. */
        DropFieldResponse: {
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        /** @description A stored image that is a duplicate or a similar shot of a query image. */
        Duplicate: {
            id: string;
            /** @description How the stored image relates to the query image. */
            relation?: components["schemas"]["Relation"];
            /**
             * Format: float
             * @description See Hit.score.
             */
            score: number;
        };
        /**
         * @description A representative image with its duplicates and similar shots (other photos of the same scene). The representative is
         *     the member that is most likely the original. An image belongs to at most one group.
         *
         *     Videos and documents are compared as whole files, and are grouped only with each other: see DuplicateImage.file_id.
         */
        DuplicateGroup: {
            /** @description The ID of the representative. */
            group_id: string;
            /** @description 2 to 1000 images. The representative comes first, then the others by kind and ID. */
            images: components["schemas"]["DuplicateImage"][];
        };
        /** @description A member of a duplicate group. */
        DuplicateImage: {
            decision: components["schemas"]["Decision"];
            /**
             * @description For REVIEW_REASON_EXTRA_DATA: what this image has and the preferred copy lacks. Each entry is the name of an
             *     attribute, or a keyword such as "pixels", "pages", "name" (words in the file name) or "lifetime" (a later expiry).
             */
            extras: string[];
            /** @description A subset of Image.file_attributes: width, height, bytes, format, page, pages, taken, camera, folder and missing. */
            file_attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description Set if the member is a whole video or document, such as "clip.mp4". `id` is then the frame or page that stands for
             *     it, normally the first one. The relation, the verdict and the decision apply to the whole file.
             */
            file_id: string;
            id: string;
            /**
             * @description The ID of a byte-identical member other than the representative. If it is set, the field `relation` describes the
             *     relation to that member. The exception is relation.transform, which is still relative to the representative.
             */
            identical_to: string;
            /** @description False if the image is redundant, or if a user has hidden it. */
            keep: boolean;
            /** @description For a hidden image: the copy that searches return in its place. */
            kept_copy_id: string;
            /** @description The copy that Omma recommends keeping instead of this image. Empty if the verdict is KEEP. */
            preferred_id: string;
            /** @description Why the preferred copy (see preferred_id) is better than this image, if known. */
            reason: components["schemas"]["KeepReason"];
            /** @description How the image relates to the representative. Absent for the representative. */
            relation?: components["schemas"]["Relation"];
            /** @description Why the image needs review. Only set if the verdict is REVIEW. */
            review_reason: components["schemas"]["ReviewReason"];
            verdict: components["schemas"]["Verdict"];
        };
        /**
         * @description The relationship between two images.
         *     - "identical": The files are byte-identical. For images without files, the embeddings are identical.
         *     - "same_image": One is a recompressed, resized, rotated, mirrored, grayscale or captioned copy of the other.
         *     - "part_of": One is a crop of the other, or was pasted into it.
         *     - "similar_shot": Not a duplicate: the same scene at a slightly different time or angle, or the same layout with different content.
         *     - "raw_pair": Not a duplicate: a camera raw file and an image that was developed from it. They are never grouped together.
         * @enum {string}
         */
        DuplicateKind: "unspecified" | "identical" | "same_image" | "part_of" | "similar_shot" | "raw_pair";
        DuplicateKindCount: {
            /**
             * Format: uint64
             * @description How many of them are hidden. A hidden representative counts in place of the duplicate that is shown instead of it.
             */
            hidden_count: number;
            /** Format: uint64 */
            image_count: number;
            kind: components["schemas"]["DuplicateKind"];
        };
        /** @description The image whose duplicates to find. Set either `image` or `image_id`. */
        DuplicateQuery: {
            /** @default  */
            image?: string;
            /**
             * @description The ID of a stored image. The image itself is excluded from the results.
             * @default
             */
            image_id?: string;
        };
        DuplicatesOfImage: {
            /** @description See SearchDuplicatesResponse.duplicates. */
            duplicates: components["schemas"]["Duplicate"][];
            id: string;
            /** @description See SearchDuplicatesResponse.incomplete. */
            incomplete?: boolean;
        };
        /** @description Either an image file or a string. */
        EmbedInput: {
            /**
             * @description See NewImage.content.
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
            /**
             * @description A unit-length embedding. Absent if error is set, or if the model knows no word of the text. The built-in model
             *     ignores color words.
             */
            embedding?: number[];
            error?: components["schemas"]["Failure"];
            /** @description See SearchResponse.unknown_words. */
            unknown_words: string[];
        };
        /** @description A node that only runs models. It stores no data, and is not a member of any Raft group. */
        EncoderNodeStatus: {
            /** @description The cluster's models on this node, ordered by name. */
            models: components["schemas"]["ModelStatus"][];
            /** @description The name that the operator assigned. */
            name: string;
            /** @description Changes each time the node starts. */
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
             * @description "omma-text-…", a digest of the model's text encoder. Empty if it has none. The text encoder is not part of the
             *     vector space, so collections stay valid when it changes.
             */
            text_encoder: string;
            vector_space?: components["schemas"]["VectorSpace"];
        };
        EraseDeletedDataResponse: {
            /** Format: uint64 */
            erasure_id: number;
        };
        /** @description The response body of a failed request. */
        Error: {
            error: components["schemas"]["Failure"];
        };
        /** @description The retrieval quality of a method on held-out data. */
        Evaluation: {
            /** @description The quality on held-out images of the training classes. Absent if there are too few. */
            known_classes?: components["schemas"]["Quality"];
            method: components["schemas"]["LearningMethod"];
            /** @description The quality on held-out classes. Absent if there are too few. */
            new_classes?: components["schemas"]["Quality"];
        };
        /** @description A change of an image that matches a subscription, or matched it before. The image may have changed again since. */
        Event: {
            /** @description With include_attributes: the attributes that the image has when the event is read. Events store no attributes. */
            attributes?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description See Hit.box. */
            box?: components["schemas"]["BoundingBox"];
            /** @description Resumes reading after this event. */
            cursor: string;
            /**
             * @description With include_attributes or once_per_file: the image does not exist when the event is read, because it was deleted
             *     or has expired. With once_per_file, it is also set if the file's content has been replaced.
             */
            image_deleted?: boolean;
            /** @description With once_per_file: the ID that the image has when the event is read, even if its file has been renamed. */
            image_id: string;
            /** @description Always MATCHED, unless the subscription has report_removals. */
            kind: components["schemas"]["EventKind"];
            /**
             * Format: float
             * @description See Hit.relevance. Absent if the subscription only has a filter, and for a removal.
             */
            relevance?: number;
            /**
             * Format: float
             * @description See Hit.score. It is 1 if the subscription only has a filter, and 0 for a removal.
             */
            score: number;
            /**
             * Format: date-time
             * @description When the image was written or deleted, according to the server's clock. With report_removals, each event of an
             *     image ID is at least a microsecond later than the previous one, even if the servers' clocks differ.
             */
            time?: string;
        };
        /**
         * @description What has happened to the image of an event. Every kind except MATCHED is a removal: the image matched before the
         *     event, and no longer does. Only a subscription with report_removals has removals.
         *     - "unspecified": Only sent by servers of version 0.1.0, where it means MATCHED.
         *     - "matched": The image was created or changed, and matches.
         *     - "deleted": The image was deleted, by ID or by filter, or because its file is missing.
         *     - "expired": The image has expired (see Collection.expiry_attribute). The event is produced when the server deletes the image,
         *     usually five to ten seconds after its expiry time.
         *     - "unmatched": The image still exists, but an upsert, an update or a job has changed it so that it no longer matches.
         * @enum {string}
         */
        EventKind: "unspecified" | "matched" | "deleted" | "expired" | "unmatched";
        /** @description The parts of a hit's score. semantic, keywords and boosts add up to Hit.score. */
        Explanation: {
            /** @description The contribution of each entry of Query.boosts, in the same order. */
            boosts: number[];
            /**
             * Format: float
             * @description The contribution of keyword matches.
             */
            keywords: number;
            /**
             * Format: float
             * @description The contribution of vector similarity. Hit.scores has the similarity in each field.
             */
            semantic: number;
            /** @description The query terms that match the image. */
            terms: components["schemas"]["TermScore"][];
        };
        /**
         * @description Counts the hits of a result set by the values of an attribute, or by numeric ranges. Unless the total is capped, each
         *     count is the total of the same query with an additional filter for that value or range. See Query.include_total for
         *     the definition of the result set.
         */
        Facet: {
            /** @default  */
            attribute?: string;
            /**
             * @description Counts by ranges instead of by values: up to 100 ascending numbers. For example, 50 and 100 give the ranges below
             *     50, from 50 to below 100, and from 100.
             * @default []
             */
            boundaries?: number[];
            /**
             * Format: uint32
             * @description The maximum number of values to return: 1 to 1000; 0 means 10.
             * @default 0
             */
            max_values?: number;
        };
        /** @description The result of one Facet. */
        FacetCounts: {
            attribute: string;
            /**
             * Format: double
             * @description The highest number among the hits' values. Absent if no hit has a number.
             */
            max?: number;
            /**
             * Format: double
             * @description The lowest number among the hits' values, for example for a price slider. Absent if no hit has a number.
             */
            min?: number;
            /** @description In ascending order, including ranges without hits. Empty if the facet has no boundaries. */
            ranges: components["schemas"]["FacetRange"][];
            /** @description Some values were omitted because of Facet.max_values or the size of the response. */
            truncated: boolean;
            /** @description Ordered by descending count, and then by value. Empty if the facet has boundaries. */
            values: components["schemas"]["FacetValue"][];
        };
        /** @description The number of hits in a numeric range. */
        FacetRange: {
            /**
             * Format: double
             * @description Absent for the first range.
             */
            at_least?: number;
            /** Format: uint32 */
            count: number;
            /**
             * Format: double
             * @description Absent for the last range.
             */
            less_than?: number;
        };
        /** @description The number of hits with one value. */
        FacetValue: {
            /** Format: uint32 */
            count: number;
            value?: components["schemas"]["AttributeValue"];
        };
        /** @description Why a request failed, or one of its images or queries. */
        Failure: {
            /** @description The name of a gRPC code, such as `NOT_FOUND`. */
            code: string;
            fields: components["schemas"]["FieldFailure"][];
            /** @description A human-readable description of what happened and what to do. */
            message: string;
            /** @description A stable name for programs, such as `IMAGE_NOT_FOUND`. May be empty. */
            reason: string;
        };
        /**
         * @description A value that a collection stores for each image. Its kind determines how it is indexed, and its source how it is
         *     computed.
         *
         *     Each collection also has built-in fields, whose names begin with "omma.": the attributes, file metadata, thumbnail,
         *     colors and duplicate information. They are not listed, and cannot be added or dropped.
         */
        Field: {
            /**
             * @description Output only. For the kind ATTRIBUTES: the attribute names under which the values can be filtered, counted and
             *     sorted.
             * @default []
             */
            attributes?: string[];
            /**
             * @description Computes the values in a job, so that writes do not wait for them. The source must not require the original file.
             * @default false
             */
            background?: boolean;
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
             * @description The field that this one is derived from: a ready VECTOR field that is not a projection. The default is the
             *     collection's default field, with two exceptions:
             *     - For "regions" with a model, it is the field of that model.
             *     - For "tags", "map", "outlier" and "mislabeled", a default field that is a projection is replaced by its input.
             * @default
             */
            input?: string;
            /**
             * @description Output only. Determined by the source.
             * @default unspecified
             */
            kind?: components["schemas"]["FieldKind"];
            /** @description The settings of the source "map". */
            map?: components["schemas"]["MapSettings"];
            /** @description The settings of the source "mislabeled". */
            mislabeled?: components["schemas"]["MislabeledSettings"];
            /**
             * @description One of the cluster's models: see ModelService.
             * @default
             */
            model?: string;
            /**
             * @description Follows the rules for collection names. A projection must be named explicitly. Other fields have a default: the
             *     model's name, "MODEL-regions" for regions, "default" for client-supplied embeddings, or else the name of the source.
             * @default
             */
            name?: string;
            /** @description The settings of the source "objects". */
            objects?: components["schemas"]["ObjectSettings"];
            /** @description The settings of the source "ocr". */
            ocr?: components["schemas"]["OcrSettings"];
            /** @description The settings of the source "projection". This and the following settings are only allowed with the matching source. */
            projection?: components["schemas"]["ProjectionSettings"];
            /**
             * @description For the sources "supplied" and "model": the embeddings of typical queries, as a matrix of shape [queries,
             *     dimension] with 32 to 1024 finite, nonzero rows, and at most 16 MiB. A large index is clustered and calibrated for
             *     these queries. This speeds up queries that differ from the stored embeddings, such as text queries for images.
             *     It cannot be changed later. Default: built-in prompts, if the field's model has a text encoder.
             */
            query_sample?: components["schemas"]["Weights"];
            /** @description The settings of the source "regions". */
            regions?: components["schemas"]["RegionSettings"];
            /**
             * @description How the values are computed. If empty, it is inferred from model, projection or vector_space.
             *     - "supplied": clients send embeddings in the given vector_space.
             *     - "model": the model embeds the image.
             *     - "regions": the input field's model embeds regions of the image. A search on the input field also compares the
             *        regions, and uses the best score. A query cannot name this field, and it is dropped together with its input.
             *     - "projection": a linear projection of the input field. Queries are embedded as for the input, and then projected.
             *     - "ocr": the model recognizes the text in the image. This requires the original file: see Image.needs_content. A
             *        collection has at most one such field.
             *     - "objects": the model, a detector, finds objects. The attribute NAME lists their labels, and NAME.LABEL is the
             *        number of objects with that label, if there are any. Image.objects has their boxes and scores.
             *     - "tags": the tag that best matches the input embedding, if any.
             *     - "map": the image's position on a map of the collection (NAME.x and NAME.y, from 0 to 1), and its cluster
             *        (NAME.cluster). AddField lays out a sample, which may take a minute. Other images are placed next to the most
             *        similar sampled images.
             *     - "outlier": the distance to the image's nearest neighbors, from 0 to 2.
             *     - "mislabeled": NAME.label is the label that the nearest neighbors suggest, and NAME.score is how strongly they
             *        contradict the image's label, from 0 to 1.
             *     - Other sources, such as "sharpness", need no settings. The error for an unknown source lists them.
             *
             *     "outlier" and "mislabeled" are always computed in the background, and are not updated when the neighbors change.
             * @default
             */
            source?: string;
            /**
             * @description Output only.
             * @default unspecified
             */
            state?: components["schemas"]["FieldState"];
            /** @description The settings of the source "tags". */
            tags?: components["schemas"]["TagSettings"];
            /**
             * @description The vector space of the embeddings. Each model has two. The default one has an ID that ends in "-whole", and embeds
             *     images without cropping them. The other one, Model.vector_space, uses the model's original preprocessing, which may
             *     center-crop images.
             */
            vector_space?: components["schemas"]["VectorSpace"];
        };
        /** @description An invalid field of the request. */
        FieldFailure: {
            description: string;
            /** @description Its path, such as `images[2].id`. */
            field: string;
        };
        /**
         * @description The type of a field's values, which determines how they can be searched.
         *     - "vector": An embedding of the whole image. In a "-whole" vector space, a very wide or tall image also has embeddings of
         *     several crops.
         *     - "multi_vector": One embedding for each of several regions of the image.
         *     - "number": A float, which can be filtered, counted and sorted like an attribute with the field's name.
         *     - "keywords": A list of strings, which can be filtered and counted like an attribute with the field's name.
         *     - "attributes": Several attributes: see Field.attributes.
         *     - "bytes": Bytes without an index.
         *     - "text": Lines of text with bounding boxes. Keyword search covers them, and filters see them as one string with the field's
         *     name.
         * @enum {string}
         */
        FieldKind: "unspecified" | "vector" | "multi_vector" | "number" | "keywords" | "attributes" | "bytes" | "text";
        /**
         * @description Whether a field has been computed for the images that existed when it was added.
         *     - "backfilling": The backfill is incomplete. Only searches that name the field use it.
         * @enum {string}
         */
        FieldState: "unspecified" | "ready" | "backfilling";
        /** @description A filter expression, or an object with one of text, ids, all_of, any_of and not. parameters holds the value of each $name in text. */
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
        /** @description A long-running operation on the images of a collection. */
        FindDuplicatesResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description The number of images that the job has changed or deleted. For duplicate detection, the approximate number of images
             *     that it has examined.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or canceled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description The recent throughput, or 0 if the job is not running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description For a failed job, the cause. For a running job, the latest error that it is retrying, other than overload. For a
             *     queued job, a note if the job ahead of it is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description The approximate number of images that remain to be processed.
             */
            remaining_count: number;
            /** @description A read with this token sees all of the job's writes so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description The number of images that could not be fully processed. For duplicate detection, it includes the images that earlier
             *     jobs skipped. ListSkippedImages lists them, except for jobs of the kind UPDATE_MATCHING.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        /** @description A named set of images. */
        FinishRestoreResponse: {
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        /** @description An alternative name for a collection. */
        GetAliasResponse: {
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** @description Follows the rules for collection names, and differs from all of them. */
            name: string;
        };
        /** @description A named set of images. */
        GetCollectionResponse: {
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        GetErasureResponse: {
            /** @description Every node has completed the erasure. */
            done: boolean;
            nodes: components["schemas"]["NodeErasure"][];
        };
        GetFieldWeightsResponse: {
            weights?: components["schemas"]["Weights"];
        };
        /** @description A stored image. Omma does not keep the original file. */
        GetImageResponse: {
            /**
             * @description Only set with BatchGetImagesRequest.include_absent: the image is not in the collection, and this is what Omma
             *     remembers of it.
             */
            absence?: components["schemas"]["Absence"];
            attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description The BLAKE3-256 digest of the image file. Empty if the image was stored as an embedding. */
            content_digest: string;
            /**
             * Format: date-time
             * @description When this ID was first stored, according to the server's clock. Later writes do not change it.
             */
            create_time?: string;
            /** @description The embeddings of the VECTOR fields, by field name. Only returned on request. */
            embeddings?: {
                [key: string]: number[];
            };
            /** @description Changes whenever the attributes, the content or a client-supplied embedding change. See NewImage.if_match. */
            etag: string;
            /**
             * Format: uint64
             * @description The version of the latest write that had one: see NewImage.external_version. It does not affect the etag.
             */
            external_version?: number;
            /**
             * @description The computed values. NUMBER, KEYWORDS and TEXT fields appear under their field names, and ATTRIBUTES fields under
             *     the names in Field.attributes. The dominant colors appear as omma.colors.
             */
            fields?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description File metadata, where available. It can be filtered, counted and sorted like `attributes`, which take precedence if
             *     a name occurs in both.
             *     - All formats: taken, taken_source, year, camera, exposure, software, width, height, format, bytes, quality,
             *        traits, title, caption, keywords, rating, has_place, page and pages. `taken` is the capture time, `traits` lists
             *        properties such as animation or transparency, and `has_place` says whether the file has a GPS location.
             *     - PDF and SVG: page_text, and warnings (what could not be rendered or read in full).
             *     - DICOM: modality, body_part and series.
             *     - Video frames, if the client sent them: end_second (when the next stored frame begins), duration (of the video,
             *        in seconds), subtitles and live (the frame is from a camera stream).
             *     - With Collection.keep_gps: place.latitude and place.longitude.
             *     - If the client sent them: folder, boxes, link (the file is a symbolic link), missing (the file was absent when its
             *        folder was last indexed) and file_digest (the digest of the original, if a smaller copy was uploaded).
             */
            file_attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description Chosen by the caller: 1 to 256 bytes of UTF-8 without control characters. Compared byte by byte. */
            id: string;
            /** @description The lines of the TEXT fields, in reading order. */
            lines?: components["schemas"]["TextLine"][];
            /** @description The image lacks a value, such as OCR text, that can only be computed from the original file. Upsert the file again. */
            needs_content?: boolean;
            /** @description The objects that the fields with the source "objects" have detected, in descending order of score for each field. */
            objects?: components["schemas"]["DetectedObject"][];
            /**
             * @description To rename the image, upsert it under the new ID with this opaque value as NewImage.rename_token. Only returned on
             *     request, and empty if the image has neither a file nor values to carry over.
             */
            rename_token?: string;
            /**
             * @description A JPEG whose shorter side is usually 256 pixels, and at most 512. Only returned on request. Empty if the image was
             *     stored as an embedding, or if the collection stores no thumbnails.
             */
            thumbnail?: string;
        };
        /** @description A long-running operation on the images of a collection. */
        GetJobResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description The number of images that the job has changed or deleted. For duplicate detection, the approximate number of images
             *     that it has examined.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or canceled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description The recent throughput, or 0 if the job is not running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description For a failed job, the cause. For a running job, the latest error that it is retrying, other than overload. For a
             *     queued job, a note if the job ahead of it is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description The approximate number of images that remain to be processed.
             */
            remaining_count: number;
            /** @description A read with this token sees all of the job's writes so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description The number of images that could not be fully processed. For duplicate detection, it includes the images that earlier
             *     jobs skipped. ListSkippedImages lists them, except for jobs of the kind UPDATE_MATCHING.
             */
            skipped_count: number;
            state: components["schemas"]["JobState"];
            /**
             * Format: double
             * @description Absent if there is no estimate.
             */
            time_left?: number;
        };
        /** @description A snapshot of one shard group at one applied index. */
        GroupBackup: {
            /** Format: uint64 */
            applied_index: number;
            /** @description Identifies the snapshot. */
            backup_token: string;
            /** Format: uint32 */
            group_id: number;
            /**
             * Format: uint64
             * @description Excludes tombstones.
             */
            image_count: number;
        };
        /** @description Why a shard group is missing from a result. */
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
        /** @description What survives of one Raft group. */
        GroupRecovery: {
            action: components["schemas"]["RecoveryAction"];
            /**
             * Format: uint32
             * @description 0 is the metadata group.
             */
            group_id: number;
            /**
             * Format: uint64
             * @description The number of images in that replica.
             */
            image_count: number;
            /** @description The node with the most up-to-date surviving replica, or the node on which the group is recreated. */
            node_id: string;
            /** Format: uint32 */
            surviving_voter_count: number;
            /**
             * Format: uint64
             * @description The number of log entries that the replica has stored, but not applied yet. They are recovered too, and image_count
             *     does not reflect them.
             */
            unapplied_entry_count: number;
            /** Format: uint32 */
            voter_count: number;
        };
        GroupStatus: {
            /** Format: uint32 */
            group_id: number;
            health: components["schemas"]["HealthState"];
            /** @description 0 while there is no leader. */
            leader_node_id: string;
            /** @description The group's replicas on read replica nodes, including those that are still catching up. */
            read_replicas: components["schemas"]["ReplicaStatus"][];
            replicas: components["schemas"]["ReplicaStatus"][];
            /**
             * Format: uint32
             * @description Slots that the group owns; 0 for the metadata group.
             */
            slot_count: number;
            sync_state: components["schemas"]["SyncState"];
            /** Format: uint64 */
            term: number;
        };
        /**
         * @description The health of a cluster or of one Raft group.
         *     - "healthy": All replicas are online and up to date.
         *     - "degraded": Every group has a leader and a quorum, but something needs repair, such as a node that is down or a full disk.
         *     - "unavailable": A group has no leader with a quorum. Its writes and linearizable reads fail.
         * @enum {string}
         */
        HealthState: "unspecified" | "healthy" | "degraded" | "unavailable";
        /** @description One result of a search. */
        Hit: {
            attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description The region or crop that produced the score. Absent if it was the whole image. */
            box?: components["schemas"]["BoundingBox"];
            /** @description The parts of the score. Only returned with Query.explain. */
            explanation?: components["schemas"]["Explanation"];
            fields?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description See Image.file_attributes and Image.fields. Both are returned with attributes. */
            file_attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            id: string;
            /**
             * @description The keyword matches that raised the score. Keyword search covers the ID, the attributes folder, title, caption,
             *     keywords, subtitles and page_text, Collection.text_attributes, and TEXT fields.
             */
            matches?: components["schemas"]["TextMatch"][];
            /**
             * @description The part of a video that this hit is the best frame of. Only returned with Query.moments, and only for a frame: an
             *     image with an ID such as "cam2.mp4#t=94.0".
             */
            moment?: components["schemas"]["Moment"];
            /** @description See Image.objects. Returned with attributes, unless attribute_names omits the name of their field. */
            objects?: components["schemas"]["DetectedObject"][];
            /**
             * Format: float
             * @description The score on a calibrated scale that is comparable across models and queries: 0 to 1. Matching images have at least
             *     0.5, unrelated ones about 0.05, and verified ones 1. A query by embedding is calibrated like a query by image.
             *     For a text query, a match must also come close to the best hits of the whole collection if the query names a color
             *     and an object, or if the images' text describes them.
             *     Filters and boosts do not change it. Absent if the model is not calibrated, or if clients supply the embeddings.
             */
            relevance?: number;
            /**
             * Format: float
             * @description The cosine similarity to the query: -1 to 1. Its scale depends on the model and on the type of query. When scores
             *     are fused, regions are slightly discounted, and so are images that lack the colors which the query names. A query
             *     that names only colors scores 1. Keyword matches and boosts add to the score, so it can exceed 1.
             */
            score: number;
            /**
             * @description The cosine similarity in each searched field before fusion, by field name. Region embeddings count as a separate
             *     field. Empty if only one field was searched.
             */
            scores?: {
                [key: string]: number;
            };
            /** @description For a recommendation: the ID of the liked image that it is based on. */
            seed_id?: string;
            /** @description See Image.thumbnail. Only returned on request. Also empty if the image was deleted during the search. */
            thumbnail?: string;
            /**
             * @description Geometric verification found the query image in this hit's thumbnail, at `box`. Verified hits come first, regardless
             *     of score. Verification only runs for a query with a single image, on up to 24 candidates. If the query has a box,
             *     these are the top hits. Otherwise they are the hits with a region that scores almost as well as the best hit.
             */
            verified?: boolean;
        };
        /** @description A stored image. Omma does not keep the original file. */
        Image: {
            /**
             * @description Only set with BatchGetImagesRequest.include_absent: the image is not in the collection, and this is what Omma
             *     remembers of it.
             */
            absence?: components["schemas"]["Absence"];
            attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description The BLAKE3-256 digest of the image file. Empty if the image was stored as an embedding. */
            content_digest: string;
            /**
             * Format: date-time
             * @description When this ID was first stored, according to the server's clock. Later writes do not change it.
             */
            create_time?: string;
            /** @description The embeddings of the VECTOR fields, by field name. Only returned on request. */
            embeddings?: {
                [key: string]: number[];
            };
            /** @description Changes whenever the attributes, the content or a client-supplied embedding change. See NewImage.if_match. */
            etag: string;
            /**
             * Format: uint64
             * @description The version of the latest write that had one: see NewImage.external_version. It does not affect the etag.
             */
            external_version?: number;
            /**
             * @description The computed values. NUMBER, KEYWORDS and TEXT fields appear under their field names, and ATTRIBUTES fields under
             *     the names in Field.attributes. The dominant colors appear as omma.colors.
             */
            fields?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description File metadata, where available. It can be filtered, counted and sorted like `attributes`, which take precedence if
             *     a name occurs in both.
             *     - All formats: taken, taken_source, year, camera, exposure, software, width, height, format, bytes, quality,
             *        traits, title, caption, keywords, rating, has_place, page and pages. `taken` is the capture time, `traits` lists
             *        properties such as animation or transparency, and `has_place` says whether the file has a GPS location.
             *     - PDF and SVG: page_text, and warnings (what could not be rendered or read in full).
             *     - DICOM: modality, body_part and series.
             *     - Video frames, if the client sent them: end_second (when the next stored frame begins), duration (of the video,
             *        in seconds), subtitles and live (the frame is from a camera stream).
             *     - With Collection.keep_gps: place.latitude and place.longitude.
             *     - If the client sent them: folder, boxes, link (the file is a symbolic link), missing (the file was absent when its
             *        folder was last indexed) and file_digest (the digest of the original, if a smaller copy was uploaded).
             */
            file_attributes: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description Chosen by the caller: 1 to 256 bytes of UTF-8 without control characters. Compared byte by byte. */
            id: string;
            /** @description The lines of the TEXT fields, in reading order. */
            lines?: components["schemas"]["TextLine"][];
            /** @description The image lacks a value, such as OCR text, that can only be computed from the original file. Upsert the file again. */
            needs_content?: boolean;
            /** @description The objects that the fields with the source "objects" have detected, in descending order of score for each field. */
            objects?: components["schemas"]["DetectedObject"][];
            /**
             * @description To rename the image, upsert it under the new ID with this opaque value as NewImage.rename_token. Only returned on
             *     request, and empty if the image has neither a file nor values to carry over.
             */
            rename_token?: string;
            /**
             * @description A JPEG whose shorter side is usually 256 pixels, and at most 512. Only returned on request. Empty if the image was
             *     stored as an embedding, or if the collection stores no thumbnails.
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
        /**
         * @description The data structure of a collection's vector indexes.
         *     - "unspecified": Equivalent to AUTO.
         *     - "auto": An HNSW graph while the index is small, and inverted lists (IVF) of quantized vectors once it is large.
         *     - "hnsw": One HNSW graph at any size. A large index needs more memory, and text queries usually end in a full scan.
         * @enum {string}
         */
        IndexType: "unspecified" | "auto" | "hnsw";
        /** @description The result for one input line. If `line` is absent, the whole stream has failed. */
        IngestResult: {
            /** @description The result of the check, if the line set `check_against`. */
            check?: components["schemas"]["CheckResult"];
            /** @description The image's existing duplicates, if the line set `find_duplicates`. */
            duplicates?: components["schemas"]["Duplicate"][];
            /** @description Whether some duplicates may be missing. */
            duplicates_incomplete?: boolean;
            effect?: components["schemas"]["WriteEffect"];
            error?: components["schemas"]["Failure"];
            id?: string;
            /**
             * Format: uint64
             * @description The line number, starting at 1.
             */
            line?: number;
            session_token?: string;
        };
        /** @description A long-running operation on the images of a collection. */
        Job: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description The number of images that the job has changed or deleted. For duplicate detection, the approximate number of images
             *     that it has examined.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or canceled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description The recent throughput, or 0 if the job is not running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description For a failed job, the cause. For a running job, the latest error that it is retrying, other than overload. For a
             *     queued job, a note if the job ahead of it is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description The approximate number of images that remain to be processed.
             */
            remaining_count: number;
            /** @description A read with this token sees all of the job's writes so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description The number of images that could not be fully processed. For duplicate detection, it includes the images that earlier
             *     jobs skipped. ListSkippedImages lists them, except for jobs of the kind UPDATE_MATCHING.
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
         *     - "find_duplicates": Searches for the duplicates of each image, and then forms the groups.
         *     - "update_matching": Sets and removes attributes of the images that satisfy a filter.
         * @enum {string}
         */
        JobKind: "unspecified" | "delete_matching" | "backfill" | "find_duplicates" | "update_matching";
        /**
         * @description The state of a job.
         *     - "waiting": The job is idle, and continues automatically. Either it waits for clients to upload the files of skipped images
         *     again, or it computes a background field (see Field.background) and waits for new images.
         *     - "cancelled": The job was stopped by CancelJob, or because its collection or field was deleted.
         *     - "failed": The job made no progress for too long, and last_error gives the reason. ResumeJob continues it. Alternatively,
         *     repeating the original request replaces it with a new job, unless other updates or deletions are queued behind it.
         *     - "queued": The job starts automatically when the earlier jobs in its queue are done or canceled. Each collection has one queue for
         *     updates and deletions by filter, and one for finding duplicates.
         * @enum {string}
         */
        JobState: "unspecified" | "running" | "paused" | "done" | "waiting" | "cancelled" | "failed" | "queued";
        /**
         * @description Why one image is preferred to another.
         *     - "decided": A user chose it.
         *     - "not_edited": See Relation.is_edited.
         *     - "more_pixels": The other image has fewer pixels. It may still be the original.
         *     - "first_id": Both are equally good, and the preferred image's ID is shorter or sorts first.
         *     - "not_upscaled": The other image has more pixels, but only the preferred one has the size that its camera recorded.
         *     - "not_missing": The other image's file is missing.
         *     - "more_metadata": The preferred image has metadata, or words in its file name, that the other image lacks.
         * @enum {string}
         */
        KeepReason: "unspecified" | "not_cropped" | "not_damaged" | "decided" | "not_edited" | "more_pixels" | "first_id" | "not_upscaled" | "not_missing" | "more_metadata";
        /** @description A cumulative histogram bucket: the number of requests that took at most `up_to_ms` milliseconds. */
        LatencyBucket: {
            /** Format: uint64 */
            count: number;
            /** Format: double */
            up_to_ms: number;
        };
        LearnProjectionResponse: {
            /** Format: uint32 */
            class_count: number;
            /** @description One entry for each method. The first is the baseline without a projection. */
            evaluations: components["schemas"]["Evaluation"][];
            /** @description Name of the field that was added; empty if none was. */
            field: string;
            /**
             * Format: uint32
             * @description The number of independent groups among the training images. A group is a set of related images, or an image that is
             *     related to no other: see LearnProjectionRequest.hold_out_attribute.
             */
            group_count: number;
            /**
             * Format: uint32
             * @description The number of training images: at most 20,000.
             */
            image_count: number;
            /** @description Name of the field that was learned from. */
            input: string;
            /**
             * Format: uint64
             * @description The job that backfills the new field.
             */
            job_id: number;
            /** @description The best method, or NONE if none is better than the input. */
            method: components["schemas"]["LearningMethod"];
            /**
             * Format: uint32
             * @description The number of training images without a usable value of the hold-out attribute. 0 if the request names none.
             */
            missing_attribute_count: number;
            /**
             * Format: uint32
             * @description The number of labels that were ignored because their class has only one image.
             */
            single_count: number;
            /**
             * Format: uint32
             * @description The number of labels that were ignored because the image does not exist or has no input embedding.
             */
            unknown_count: number;
            /** @description Up to 10 of the IDs that unknown_count counts. */
            unknown_ids: string[];
        };
        /**
         * @description How a projection is fitted.
         *     - "none": No projection.
         *     - "whitening": Shrinks the directions in which images of the same class differ.
         *     - "lda": Linear discriminant analysis: whitens, and then keeps only the directions in which the classes differ.
         * @enum {string}
         */
        LearningMethod: "unspecified" | "none" | "whitening" | "lda";
        ListAliasesResponse: {
            /** @description The aliases of the collections that the caller may access: at most 1000. */
            aliases: components["schemas"]["Alias"][];
        };
        ListCollectionsResponse: {
            collections: components["schemas"]["Collection"][];
            /** @description Empty on the last page. */
            next_page_token: string;
        };
        ListDeletedCollectionsResponse: {
            collections: components["schemas"]["DeletedCollection"][];
        };
        ListDuplicatesResponse: {
            /**
             * @description The number of duplicates of each kind in all groups, excluding representatives. A video or document counts once.
             *     Only set on the first page. If the groups have more than 20,000 members in total, the counts still include those of groups
             *     whose representative was deleted or replaced since the last scan.
             */
            counts: components["schemas"]["DuplicateKindCount"][];
            groups: components["schemas"]["DuplicateGroup"][];
            /** @description Empty after the last page. */
            next_page_token: string;
        };
        ListEventsResponse: {
            /** @description Resumes reading after these events. */
            cursor: string;
            /** @description In approximate chronological order. The reader has caught up if this is empty and has_more is false. */
            events: components["schemas"]["Event"][];
            /** @description The page is empty only because time ran out while skipping the later frames of appearances. Request the next page. */
            has_more: boolean;
            /**
             * @description Some events after the request's cursor have already expired. With report_removals, it is also set after a recovery
             *     from quorum loss, which may have undone writes without an event. It is reported once, so a cache must be reloaded
             *     before this response's cursor is saved. Never set if the request has no cursor.
             */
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
            /** @description Filter and sort attributes that no image has, and that are probably misspelled. Only set if no image is listed. */
            unknown_attributes?: string[];
        };
        ListJobsResponse: {
            jobs: components["schemas"]["Job"][];
        };
        ListModelsResponse: {
            /** @description The model that the shard nodes were started with. New collections use it by default. */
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
        /** @description Selects, sorts and paginates the images to list. */
        ListQuery: {
            /** @description Lists only images that match this filter. */
            filter?: components["schemas"]["Filter"];
            /**
             * @description Lists only images whose ID starts with this prefix.
             * @default
             */
            id_prefix?: string;
            /** @default false */
            include_embeddings?: boolean;
            /** @default false */
            include_thumbnail?: boolean;
            /** @description Sorts by creation time, or by a hash of the ID (`shuffled`), which makes the first page a random sample. */
            order?: components["schemas"]["Order"];
            /** @description Sorts by an attribute. Prefix its name with `-` for descending order. */
            order_by?: string;
            /**
             * Format: int32
             * @description The maximum number of images per page: 1 to 1000, default 100. A shorter page is not necessarily the last one.
             * @default 0
             */
            page_size?: number;
            /**
             * @description The `next_page_token` of the previous page. The filter, prefix and order must stay the same.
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
            /** @description Empty after the last page. A page holds up to 4 MiB, which is usually enough for all subscriptions. */
            next_page_token: string;
            subscriptions: components["schemas"]["Subscription"][];
        };
        LoadModelResponse: {
            /**
             * Format: uint32
             * @description The number of shard nodes that have loaded the model.
             */
            loaded_count: number;
            /** @description Set once all reachable shard nodes have loaded the model, provided that they are a majority. */
            model?: components["schemas"]["Model"];
            /**
             * Format: uint32
             * @description The number of reachable shard nodes.
             */
            node_count: number;
        };
        /** @description A two-dimensional map of the collection, on which similar images are close together. */
        MapSettings: {
            /**
             * @description The names of the map's clusters: up to 256 distinct strings of at most 64 bytes. In a request without a layout,
             *     these are the candidates from which the server chooses. The default is the images' labels, or everyday words.
             * @default []
             */
            cluster_names?: string[];
            /**
             * @description Output only. The client has sent the layout, so the server never replaces it.
             * @default false
             */
            is_supplied?: boolean;
            /**
             * @description A projection of shape \[1 + 64, input dimensions\], whose first row is the center, followed by the sampled images as
             *     a matrix of shape \[images, 67\]: 64 projected values, x, y, and an index into cluster_names. If AddField omits it,
             *     the server computes it with UMAP, and replaces it after a sampled image has been deleted or replaced.
             */
            layout?: components["schemas"]["Weights"];
        };
        /** @description Detection of wrong labels, by comparison with the labels of the nearest neighbors. */
        MislabeledSettings: {
            /**
             * @description The attribute that holds the labels, as strings, numbers or booleans. For a list, the first string is used.
             * @default
             */
            label_attribute?: string;
        };
        /** @description An embedding model for images and optionally text, an object detector, or an OCR model. */
        Model: {
            /** @description Ordered by path. Empty for built-in models, and for the cluster's default model. */
            files: components["schemas"]["ModelFile"][];
            /** @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit. */
            name: string;
            /** @description For an OCR model, only the ID is set, and it begins with "omma-text-". A detector's ID begins with "omma-det-". */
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
             * @description The path relative to the model's folder, with '/' as the separator: up to 256 bytes.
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
            /** @description The device that runs the model: "cpu", or a GPU such as "cuda:0". Empty unless the model is loaded. */
            device: string;
            /** @description Why the model is not loaded yet. */
            error: string;
            /**
             * Format: uint64
             * @description The number of images that this node has embedded since it loaded the model, for requests and for jobs.
             */
            images_encoded: number;
            /**
             * Format: double
             * @description The highest sustained inference throughput on this node, excluding decoding.
             */
            images_per_second: number;
            /** @description Whether the node can run the model. Until it can, it forwards its work to other nodes. */
            loaded: boolean;
            /** @description See Model.name. */
            name: string;
        };
        /** @description A continuous part of a video that matches a query. Times are in seconds from the start of the video. */
        Moment: {
            /**
             * Format: double
             * @description The time of the best frame.
             */
            best_second: number;
            /**
             * Format: double
             * @description The end of the last frame, or its start if it lacks the attribute end_second.
             */
            end_second: number;
            /**
             * Format: uint32
             * @description The number of frames that were merged: at least 1.
             */
            frame_count: number;
            /** @description The frames come from a live camera, and the times are Unix times. */
            live: boolean;
            /** Format: double */
            start_second: number;
            /** @description The video's ID, such as "cam2.mp4". */
            video: string;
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
            /** @description 0 if the group gains a replica. */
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
            /** @description 0 if the group loses a replica. */
            to_node_id: string;
            /**
             * Format: uint64
             * @description Number of images in the group.
             */
            total: number;
        };
        /**
         * @description The phase of a replica move.
         *     - "waiting": The receiving node has not started yet.
         *     - "copying": The receiving node copies the images and follows the log.
         *     - "switching": The copy is complete and replaces the old replica.
         * @enum {string}
         */
        MovePhase: "unspecified" | "waiting" | "copying" | "switching";
        /**
         * @description Why a replica moves.
         *     - "drain": Its node is being drained.
         *     - "offline": Its node has been offline for too long.
         *     - "replaced": Its node lost its data and came back as a new node.
         *     - "rebalance": Nodes or zones hold uneven numbers of replicas.
         *     - "replication": The group gains or loses a replica, to reach the replication factor.
         * @enum {string}
         */
        MoveReason: "unspecified" | "drain" | "offline" | "replaced" | "rebalance" | "replication";
        /** @description An image to store, given as an image file, as precomputed embeddings, or as both. */
        NewImage: {
            /**
             * @description The image's attributes, which replace all existing ones.
             * @default {}
             */
            attributes?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /** @description Up to 16 bounding boxes of objects, which get their own embeddings. They replace the default grid of regions. */
            boxes?: components["schemas"]["Box"][];
            /**
             * @description Rejects the image if it matches one in this collection, or cannot be checked in full. Also accepted as a query
             *     parameter or form field.
             */
            check_against?: string;
            /** @description The image file. */
            content?: string;
            /**
             * @description Allows an embeddings-only upsert to overwrite an image that was uploaded as a file. This deletes its thumbnail.
             * @default false
             */
            drop_content?: boolean;
            /** @description An embedding for the field that the collection was created with. */
            embedding?: number[];
            /**
             * @description Embeddings by field name. If `content` is set, the models of these fields only check a sample of the images.
             * @default {}
             */
            embeddings?: {
                [key: string]: number[];
            };
            /**
             * Format: uint64
             * @description The image's version in the source system. The write is ignored as stale unless it is greater than the stored one.
             *     Also accepted as a query parameter or form field.
             */
            external_version?: number;
            /**
             * @description File metadata from the client, such as `folder`. It overrides the metadata that the server extracts.
             * @default {}
             */
            file_attributes?: {
                [key: string]: components["schemas"]["AttributeValue"];
            };
            /**
             * @description Returns the image's existing duplicates. Also accepted as a query parameter or form field.
             * @default false
             */
            find_duplicates?: boolean;
            /**
             * @description With `check_against`: stores such an image, and sets this attribute to `matched` or `incomplete`. Also accepted
             *     as a query parameter or form field.
             */
            flag_attribute?: string;
            /**
             * @description The image ID: 1 to 256 bytes without control characters. Optional if the path contains it.
             * @default
             */
            id?: string;
            /**
             * @description Stores the image only if no image with this ID exists.
             * @default false
             */
            if_absent?: boolean;
            /** @description Stores the image only if the existing image has this ETag. */
            if_match?: string;
            /**
             * @description Recomputes the embeddings even if the same file is already stored under this ID.
             * @default false
             */
            reencode?: boolean;
            /**
             * @description To rename an image, read its `rename_token` under the old ID, and pass the token here with the new ID.
             * @default
             */
            rename_token?: string;
            /**
             * @description The names of the client-supplied fields to update. If set, the rest of the stored image is left unchanged.
             * @default []
             */
            update_mask?: string[];
        };
        NewImages: {
            images: components["schemas"]["NewImage"][];
        };
        /** @description The progress of an erasure on one shard node. */
        NodeErasure: {
            /** @description What the node is doing or waiting for, if it is reachable and not done. */
            activity: string;
            address: string;
            done: boolean;
            node_id: string;
            /** @description A node that is unreachable completes the erasure when it returns. */
            reachable: boolean;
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
            /** @description Describes each of the node's flags that disagrees with the cluster, and therefore has no effect. */
            flag_conflicts: string[];
            /** @description The cluster's models on this node, ordered by name. */
            models: components["schemas"]["ModelStatus"][];
            node_id: string;
            reachable: boolean;
            /**
             * Format: uint32
             * @description Replicas of shard groups that the cluster map places on the node, or that are moving to or from it. For a read
             *     replica: the number of shard groups whose searches it serves.
             */
            replica_count: number;
            state: components["schemas"]["NodeState"];
            /** Format: double */
            uptime?: number;
            version: string;
            zone: string;
        };
        /** @description An object in the query image, and the images that are similar to it. */
        ObjectHits: {
            box?: components["schemas"]["BoundingBox"];
            /** @description The first page of the same query with this box as Query.box, and without facets or a total. */
            hits: components["schemas"]["Hit"][];
            /** @description See DetectedObject. */
            label: string;
            /** Format: float */
            score: number;
            /** @description Some hits were omitted, because the response would exceed 4 MiB. Search with the box to get them. */
            truncated: boolean;
        };
        /** @description Open-vocabulary object detection. */
        ObjectSettings: {
            /**
             * @description What to detect, as English nouns such as "car" or "traffic light": 1 to 100 distinct strings of at most 64 bytes.
             * @default []
             */
            labels?: string[];
            /**
             * Format: float
             * @description Objects with a lower score are ignored: 0 to 1. Default: 0.2.
             */
            min_score?: number;
        };
        /** @description Optical character recognition. */
        OcrSettings: {
            /**
             * @description Skips images in whose thumbnail no text is detected. This is much faster, but misses small text.
             * @default false
             */
            prefilter?: boolean;
        };
        /** @enum {string} */
        Order: "newest" | "oldest" | "shuffled";
        /** @description The date and the negations that were detected in a text query. Text in quotation marks is not parsed. */
        ParsedQuery: {
            /** @description The words that name a date, such as "in March 2022", "2019" or "before 2020-05-01". Empty without Query.parse_dates. */
            date: string;
            /** @description The resulting filter expression on the attribute `taken`. It also accepts images whose keywords contain the date. */
            filter: string;
            /**
             * @description What the query negates, such as "a hat". Several phrases are separated by commas. Without Query.parse_negations,
             *     images whose text has the first negated word rank lower, but models search for these phrases like any other.
             */
            negated: string;
            /** @description The words that Query.parse_negations removed, such as "without a hat". Empty without that option. */
            negation: string;
            /**
             * @description The query text without date and negation. If it has only a date, all images of that period are hits, with the
             *     score 1.
             */
            text: string;
        };
        /** @description A long-running operation on the images of a collection. */
        PauseJobResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description The number of images that the job has changed or deleted. For duplicate detection, the approximate number of images
             *     that it has examined.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or canceled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description The recent throughput, or 0 if the job is not running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description For a failed job, the cause. For a running job, the latest error that it is retrying, other than overload. For a
             *     queued job, a note if the job ahead of it is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description The approximate number of images that remain to be processed.
             */
            remaining_count: number;
            /** @description A read with this token sees all of the job's writes so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description The number of images that could not be fully processed. For duplicate detection, it includes the images that earlier
             *     jobs skipped. ListSkippedImages lists them, except for jobs of the kind UPDATE_MATCHING.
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
         * @description A calendar interval.
         * @enum {string}
         */
        Period: "unspecified" | "day" | "month" | "year";
        PlaybackTicket: {
            /** @description Lets its holder play this video with the caller's permissions for one hour. */
            ticket: string;
        };
        /** @description A linear projection: subtracts a center from an embedding, multiplies by a matrix, and normalizes to unit length. */
        ProjectionSettings: {
            /**
             * Format: float
             * @description The lowest score of a matching image. The field is only calibrated if this exceeds unrelated_score by at least
             *     8 / sqrt(output dimensions), because unrelated images cross a smaller gap by chance. Most learned fields are
             *     therefore uncalibrated, and Hit.relevance is absent. If such a field is the default, a query that needs a relevance
             *     and sets neither `fields` nor min_score searches its input field instead, provided that the input is calibrated.
             * @default 0
             */
            match_threshold?: number;
            /**
             * Format: float
             * @description The typical score of unrelated images.
             * @default 0
             */
            unrelated_score?: number;
            /**
             * @description A matrix of shape \[1 + output dimensions, input dimensions\], whose first row is the center. The input has at most
             *     2048 dimensions, and the output has no more than the input.
             */
            weights?: components["schemas"]["Weights"];
        };
        PurgeCollectionResponse: Record<string, never>;
        /** @description How well a search by image retrieves other images of the same class. Both metrics range from 0 to 1. */
        Quality: {
            /** Format: float */
            mean_average_precision: number;
            /**
             * Format: float
             * @description The fraction of searches whose first hit has the query's class.
             */
            precision_at_1: number;
        };
        /**
         * @description The precision of the vectors in HNSW graphs. It does not apply to the inverted lists of a large index: see IndexType.
         *     Candidates are always rescored with the stored embeddings, so quantization affects recall, but not scores.
         *     - "unspecified": The shard nodes' setting. Their default is I16.
         *     - "i16": 2 bytes per dimension, as scaled 16-bit integers.
         *     - "i8": 1 byte per dimension. Uses less memory, but a search rescores more candidates. Recall is lower than with I16 if
         *     hundreds of images have almost the same score, as the frames of a video do.
         * @enum {string}
         */
        Quantization: "unspecified" | "i16" | "i8";
        Queries: {
            queries: components["schemas"]["Query"][];
        };
        /** @description A search query. Set one of `image`, `embedding`, `image_id`, `text` and `targets`, or `keywords`, or both. */
        Query: {
            /**
             * Format: float
             * @description Trades latency for recall, as a multiple of the default search depth: 0.1 to 100.
             */
            accuracy?: number;
            /**
             * @description Finds and scores the stored images as a subscription with this query would.
             * @default false
             */
            as_subscription?: boolean;
            /**
             * @description Returns only these attributes of the hits: up to 64.
             * @default []
             */
            attribute_names?: string[];
            /** @description Up to 8 boosts, which raise or lower hits by their attributes. */
            boosts?: components["schemas"]["Boost"][];
            /** @description Searches with only this region of the query image. */
            box?: components["schemas"]["Box"];
            /**
             * @description Returns only the best hit of each duplicate group.
             * @default false
             */
            collapse_duplicates?: boolean;
            /**
             * Format: float
             * @description How much hits should differ from each other: 0 to 1.
             */
            diversity?: number;
            embedding?: number[];
            /**
             * @description Returns the parts of each hit's score, and the work of each step.
             * @default false
             */
            explain?: boolean;
            /** @description Up to 16 facets of the result set. An attribute's name stands for its 10 most frequent values. */
            facets?: (string | components["schemas"]["Facet"])[];
            /** @description Up to 8 fields to search, whose scores are fused into one ranking. Defaults to the collection's default field. */
            fields?: components["schemas"]["WeightedField"][];
            /** @description Returns only images that match this filter. */
            filter?: components["schemas"]["Filter"];
            /** @description The attribute to group by. Each of its values gets at most `group_size` hits. */
            group_by?: string;
            /**
             * Format: uint32
             * @description The maximum number of hits per group: 1 to 1000, default 1.
             * @default 0
             */
            group_size?: number;
            image?: string;
            /** @description The ID of a stored image to search with. The image itself is excluded from the hits. */
            image_id?: string;
            /**
             * @description Returns the attributes of the hits.
             * @default false
             */
            include_attributes?: boolean;
            /**
             * @description Includes hidden duplicates.
             * @default false
             */
            include_hidden?: boolean;
            /**
             * @description Returns the thumbnails of the hits.
             * @default false
             */
            include_thumbnail?: boolean;
            /**
             * @description Returns the size of the result set: the best hits, up to `max_total`. With this option, `facets` or `order_by`,
             *     `min_relevance` defaults to 0.5 in a calibrated semantic search.
             * @default false
             */
            include_total?: boolean;
            /**
             * Format: uint32
             * @description The number of hits: 1 to 1000, default 10.
             * @default 0
             */
            k?: number;
            /** @description Text for keyword search (BM25) that is not embedded. It can accompany an image or an embedding, or stand alone. */
            keywords?: string;
            /**
             * Format: uint32
             * @description The maximum number of objects to search for: 1 to 16, default 8.
             */
            max_objects?: number;
            /**
             * Format: uint32
             * @description The maximum size of the result set: 1 to 10,000, default 1000.
             */
            max_total?: number;
            /**
             * Format: float
             * @description The minimum score of a detected object: 0 to 1, default 0.01.
             */
            min_object_score?: number;
            /**
             * Format: float
             * @description The minimum relevance of a hit: 0 to 1. Use 0.5 to get only good matches.
             */
            min_relevance?: number;
            /**
             * Format: float
             * @description The minimum score of a hit: -1 to 1.
             */
            min_score?: number;
            /**
             * @description Merges neighboring video frames into one hit, whose `moment` has their start and end.
             * @default false
             */
            moments?: boolean;
            /** @description The field whose detector and labels to use. Defaults to the newest field of detected objects. */
            object_field?: string;
            /**
             * @description Up to 100 objects to detect, such as `shoe`, instead of the field's labels.
             * @default []
             */
            object_labels?: string[];
            /**
             * @description Detects objects in the query image, and also returns the hits for each of them. Implied by any object option.
             * @default false
             */
            objects?: boolean;
            /** @description Sorts the result set by an attribute. Prefix its name with `-` for descending order. */
            order_by?: string;
            /** @description The `next_page_token` of the previous page of the same query. Not supported in batch searches. */
            page_token?: string;
            /**
             * @description Turns a date in the query text, such as "in March 2022", into a filter on the capture time (`taken`).
             * @default false
             */
            parse_dates?: boolean;
            /**
             * @description Applies the negations in the query text, such as "without a hat", which models ignore.
             * @default false
             */
            parse_negations?: boolean;
            /**
             * @description Returns only images that have every word of `keywords`, or else of the query text.
             * @default false
             */
            require_all_words?: boolean;
            /** @description Up to 16 targets, which are combined as a weighted sum. */
            targets?: components["schemas"]["WeightedTarget"][];
            /** @description A text query. It is matched against the images' content, the text recognized in them, and their names. */
            text?: string;
            /**
             * @description Up to 16 further attributes for keyword search, such as `tag` or `title^3`.
             * @default []
             */
            text_attributes?: string[];
            /**
             * Format: float
             * @description The weight of keyword matches in hybrid search: 0 to 100, default 1.
             */
            text_weight?: number;
            /**
             * @description Searches as if the image `image_id` had never been indexed. Used to measure recall.
             * @default false
             */
            treat_as_unseen?: boolean;
            /**
             * @description Compares only whole images, even if the collection has regions.
             * @default false
             */
            without_regions?: boolean;
        };
        ReadBackupResponse: {
            /** @description With digests_only: for each image or tombstone, the first 16 bytes of the BLAKE3 hash of its encoded BackupImage. */
            digests: string;
            images: components["schemas"]["BackupImage"][];
            /**
             * @description With digests_only: the first image's key, and then the difference between each key and the previous one. A key
             *     identifies an image within this snapshot.
             */
            key_deltas: number[];
            /** @description Empty after the last page. */
            next_page_token: string;
            /**
             * Format: uint32
             * @description The number of tombstones among the images or digests.
             */
            tombstone_count: number;
        };
        /**
         * @description The values of `reason` in a `Failure`. Later versions may add more.
         * @enum {string}
         */
        Reason: "INVALID_ARGUMENT" | "INVALID_EMBEDDING" | "INVALID_IMAGE" | "UNSUPPORTED_IMAGE" | "IMAGE_TOO_LARGE" | "COLLECTION_NOT_FOUND" | "COLLECTION_EXISTS" | "DELETED_COLLECTION_NOT_FOUND" | "QUOTA_EXCEEDED" | "COLLECTION_IN_USE" | "ALIAS_NOT_FOUND" | "IMAGE_NOT_FOUND" | "IMAGE_CHANGED" | "CONDITION_NOT_MET" | "IMAGE_HAS_CONTENT" | "IMAGE_BLOCKED" | "CHECK_INCOMPLETE" | "FIELD_NOT_FOUND" | "FIELD_EXISTS" | "FIELD_IN_USE" | "SCHEMA_CHANGED" | "MODEL_NOT_FOUND" | "MODEL_EXISTS" | "MODEL_IN_USE" | "MODEL_NOT_READY" | "UNUSABLE_MODEL" | "SUBSCRIPTION_NOT_FOUND" | "SUBSCRIPTION_EXISTS" | "JOB_NOT_FOUND" | "JOB_ENDED" | "VECTOR_SPACE_MISMATCH" | "NOT_CALIBRATED" | "NO_ENCODER" | "NOT_LEADER" | "UNKNOWN_GROUP" | "SLOTS_MOVED" | "GROUP_UNAVAILABLE" | "PARTIAL_RESULT" | "NODE_UNREACHABLE" | "CLUSTER_FORMING" | "WORKER_KILLED" | "SHUTTING_DOWN" | "UNAUTHENTICATED" | "ISSUER_UNAVAILABLE" | "PERMISSION_DENIED" | "OVERLOADED" | "INDEX_BEHIND" | "DISK_FULL" | "MEMORY_FULL" | "MESSAGE_TOO_LARGE" | "BACKUP_EXPIRED" | "RESTORE_UNFINISHED" | "NOT_RESTORING" | "OUTCOME_UNKNOWN" | "DEADLINE_EXCEEDED" | "WRONG_CLUSTER" | "NODE_NOT_FOUND" | "TOO_FEW_NODES" | "NODE_IN_USE" | "NODE_REMOVED" | "ADDRESS_IN_USE" | "MEMBERS_CHANGED" | "DATA_LOSS" | "INTERNAL";
        RecommendResponse: {
            /** @description Name of the field that was compared. */
            field: string;
            /**
             * @description The hits of all interests, interleaved in proportion to the interests' sizes. Each score is the similarity to the
             *     interest that produced the hit.
             */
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
            /**
             * @description The examples that were ignored because they do not exist or lack the field. The request fails with IMAGE_NOT_FOUND
             *     if no like remains.
             */
            unknown_ids: string[];
        };
        RecoverClusterResponse: {
            /** @description The cluster's ID after the request. A recovery changes it. */
            cluster_id: string;
            /** @description The groups as they were before the request, beginning with the metadata group. */
            groups: components["schemas"]["GroupRecovery"][];
            /** @description The nodes that are unreachable, or that have lost their data. */
            lost_nodes: components["schemas"]["RecoveryNode"][];
            state: components["schemas"]["RecoveryState"];
            surviving_nodes: components["schemas"]["RecoveryNode"][];
            /** @description What to review, such as read replicas that a recovery would exclude, or jobs that it has paused. */
            warnings: string[];
        };
        /**
         * @description - "keep": The group still has a quorum, and loses nothing.
         *     - "force_quorum": The group continues from its most up-to-date surviving replica. Acknowledged writes may be missing.
         *     - "recreate": No replica survives, so the group starts empty.
         * @enum {string}
         */
        RecoveryAction: "unspecified" | "keep" | "force_quorum" | "recreate";
        /** @description A shard node in a recovery. */
        RecoveryNode: {
            address: string;
            node_id: string;
            zone: string;
        };
        /**
         * @description - "not_needed": Every group has a quorum. Nothing was changed.
         *     - "needed": The dry run found a group without a quorum.
         *     - "interrupted": The dry run found an unfinished recovery. The cluster is unavailable until the recovery is repeated.
         *     - "completed": This request has recovered the cluster.
         * @enum {string}
         */
        RecoveryState: "unspecified" | "not_needed" | "needed" | "interrupted" | "completed";
        /** @description Chooses the regions of images that have no NewImage.boxes. Without these settings, the regions form a grid. */
        RegionSettings: {
            /**
             * @description A field with the source "objects". The boxes of an image's 16 most confident objects become its regions. An image
             *     without objects gets the grid.
             * @default
             */
            objects_field?: string;
        };
        /** @description How an image relates to another image. Coordinates are fractions of the width and height, from the top left corner. */
        Relation: {
            /** @description For PART_OF: the position of the smaller image within the larger one. */
            box?: components["schemas"]["BoundingBox"];
            differences: components["schemas"]["Difference"][];
            /**
             * @description This image appears to be derived from the other one: it has a caption or a border, or has lost colors, highlights
             *     or sharpness.
             */
            is_edited: boolean;
            /** @description For PART_OF: true if this image contains the other one, and false if it is contained in the other one. */
            is_whole: boolean;
            kind: components["schemas"]["DuplicateKind"];
            /** @description The other image appears to be derived from this one. */
            other_is_edited: boolean;
            /**
             * @description An affine transform \[a, b, c, d, e, f\], as in CSS's matrix(). The point (x, y) in this image corresponds to
             *     (ax + cy + e, bx + dy + f) in the other image.
             */
            transform: number[];
        };
        RemoveNodeResponse: {
            node_id: string;
        };
        /**
         * @description Role of a replica in its group.
         *     - "learner": Replicates the log, but does not vote.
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
             * @description Images in the vector indexes, including tombstones.
             */
            graph_count: number;
            /**
             * Format: uint64
             * @description The number of images in all collections.
             */
            image_count: number;
            /** Format: uint64 */
            last_log_index: number;
            node_id: string;
            reachable: boolean;
            /**
             * Format: uint64
             * @description The number of images received so far, while a snapshot is being installed.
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
             * @description Images that are applied but not indexed yet. Searches scan them exactly.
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
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        RestoreImagesResponse: {
            /**
             * Format: uint32
             * @description Excludes tombstones, and images that were skipped because their IDs are in use.
             */
            restored_count: number;
        };
        /** @description The restore of a backup into a collection. */
        RestoreStatus: {
            /**
             * @description See RestoreCollectionRequest.backup_id.
             * @default
             */
            backup_id?: string;
            /**
             * @description Until the restore is finished, the collection may lack images. It can be read and deleted, but writes, jobs, changes
             *     of its fields and backups fail with RESTORE_UNFINISHED.
             * @default false
             */
            is_finished?: boolean;
        };
        /** @description A long-running operation on the images of a collection. */
        ResumeJobResponse: {
            /** @description While the job is queued: the job at the head of its queue. Otherwise 0. */
            blocking_job_id: string;
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** Format: date-time */
            create_time?: string;
            /**
             * Format: uint64
             * @description The number of images that the job has changed or deleted. For duplicate detection, the approximate number of images
             *     that it has examined.
             */
            done_count: number;
            /**
             * Format: date-time
             * @description Absent until the job is done or canceled.
             */
            end_time?: string;
            /** @description Name of the field that the job backfills; empty for other kinds. */
            field: string;
            /**
             * Format: double
             * @description The recent throughput, or 0 if the job is not running.
             */
            images_per_second: number;
            /**
             * Format: uint64
             * @description Never reused.
             */
            job_id: number;
            kind: components["schemas"]["JobKind"];
            /**
             * @description For a failed job, the cause. For a running job, the latest error that it is retrying, other than overload. For a
             *     queued job, a note if the job ahead of it is paused or has failed.
             */
            last_error: string;
            /**
             * Format: uint64
             * @description The approximate number of images that remain to be processed.
             */
            remaining_count: number;
            /** @description A read with this token sees all of the job's writes so far. */
            session_token?: string;
            /**
             * Format: uint64
             * @description The number of images that could not be fully processed. For duplicate detection, it includes the images that earlier
             *     jobs skipped. ListSkippedImages lists them, except for jobs of the kind UPDATE_MATCHING.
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
        /**
         * @description Why a duplicate needs review.
         *     - "edited": One of the two copies is cropped, rotated or otherwise modified.
         *     - "extra_data": The image has something that the preferred copy lacks: see DuplicateImage.extras.
         *     - "ambiguous": Either file may be the original. They look alike, but differ in size or encoding.
         *     - "fine_detail": The image is a document page or a medical image, in which differences can be too small for thumbnails to show.
         *     - "same_file": The file is a symbolic link or a hard link.
         *     - "last_copy": The files of the better copies are missing or damaged, or their images are hidden.
         *     - "unknown_location": The copies have the same pixels and metadata, but their GPS locations may differ: see Collection.keep_gps.
         * @enum {string}
         */
        ReviewReason: "unspecified" | "edited" | "extra_data" | "ambiguous" | "fine_detail" | "same_file" | "last_copy" | "unknown_location";
        SearchDuplicatesResponse: {
            /** @description Up to 16 duplicates, the closest first. Hidden images are included. */
            duplicates: components["schemas"]["Duplicate"][];
            /**
             * @description True if duplicates may be missing from the result, for one of these reasons:
             *     - The query image or a candidate has no thumbnail.
             *     - The query image has no embedding in the collection's vector space.
             *     - Some of the collection's images have no embedding, for example during a backfill.
             *     - The query is a file with several pages, or with frames that were not compared and differ from those that were.
             *     - The query is a stored or upserted animation, of which only the thumbnail is compared.
             */
            incomplete?: boolean;
        };
        SearchResponse: {
            coverage?: components["schemas"]["Coverage"];
            /** @description One for each entry of Query.facets, in the same order. Only returned with the first page. */
            facets?: components["schemas"]["FacetCounts"][];
            /** @description The fields that were searched. */
            fields: string[];
            /**
             * @description Verified hits come first. The others are ordered by descending score and then by ID, unless Query.diversity or
             *     Query.order_by is set.
             */
            hits: components["schemas"]["Hit"][];
            /**
             * @description For each field that the query uses, the number of images in the collection that have no value
             *     for it, for example because a job has not computed it yet. Fields that all images have are omitted. The hits may be
             *     incomplete if this is not empty. The counts may be too high during resharding.
             */
            missing_counts?: {
                [key: string]: number;
            };
            /**
             * @description The attributes that the filter compares with a value of the wrong type: a string instead of a number, as in
             *     "price = '8'", or vice versa. The filter and the boosts are checked as for unknown_attributes. Also lists the
             *     attributes of range facets that are not numbers, and that of order_by if it has numbers that are stored as strings.
             */
            mistyped_attributes?: string[];
            /**
             * @description Empty if there are no more hits. The page that a token leads to may be empty. The token does not
             *     expire, and every coordinator accepts it. It grows by 8 characters for each hit, and for each group_by value.
             */
            next_page_token: string;
            /** @description The objects in the query image, in descending order of score. Only returned with Query.objects, on the first page. */
            objects?: components["schemas"]["ObjectHits"][];
            /** @description Absent unless the query text has a negation, or a date that was parsed: see Query.parse_dates. */
            parsed_query?: components["schemas"]["ParsedQuery"];
            /** @description The work of each step, in the order of execution. Only returned with Query.explain. */
            steps?: components["schemas"]["SearchStep"][];
            timings?: components["schemas"]["SearchTimings"];
            /** @description The size of the result set: see Query.include_total. Only returned with the first page. */
            total?: components["schemas"]["Total"];
            /** @description The page has fewer than k hits only because more would not fit into 4 MiB. The next page has the rest. */
            truncated: boolean;
            /**
             * @description Attributes in the query that no image has, and that are probably misspelled. The filter is only checked if no image
             *     matches it, and boosts only if no hit is boosted, or with Query.explain. Facets, order_by and group_by are checked
             *     if no hit has their attribute.
             */
            unknown_attributes?: string[];
            /** @description The query words that are outside the model's vocabulary, and that match no hit as keywords. */
            unknown_words: string[];
        };
        /** @description The work of one step of a search. The steps and their counters are for diagnosis, and may change between versions. */
        SearchStep: {
            /** @description For example "compared_vectors" or "candidates". */
            counters: {
                [key: string]: number;
            };
            /**
             * Format: double
             * @description For a step that runs in the shard groups, the sum over all groups.
             */
            duration?: number;
            /** @description For example "encode", "keyword_statistics", "vector_search" or "facets". */
            name: string;
        };
        /** @description Duration of each step, measured by the coordinator. */
        SearchTimings: {
            /**
             * Format: double
             * @description The part of encode that was spent on decoding and resizing.
             */
            decode?: number;
            /**
             * Format: double
             * @description The time to embed the query image, including the network. Zero for other queries.
             */
            encode?: number;
            /**
             * Format: double
             * @description The part of encode that was spent waiting for a batch.
             */
            encode_queue?: number;
            /**
             * Format: double
             * @description Searches in all shard groups, which run in parallel.
             */
            fan_out?: number;
            /**
             * Format: double
             * @description The part of encode that was spent in the model.
             */
            inference?: number;
            /** Format: double */
            merge?: number;
            /**
             * Format: double
             * @description The time for geometric verification, if it ran: see Hit.verified.
             */
            rerank?: number;
            /** Format: double */
            total?: number;
        };
        /** @description An alternative name for a collection. */
        SetAliasResponse: {
            /** @description The name of the collection, not an alias. */
            collection: string;
            /** @description Follows the rules for collection names, and differs from all of them. */
            name: string;
            /** @description The collection that had the alias before; empty if the alias is new. */
            previous_collection: string;
        };
        SetGroupCountResponse: Record<string, never>;
        SetReplicationFactorResponse: Record<string, never>;
        /**
         * @description Why a job has skipped an image.
         *     - "no_thumbnail": The image has no thumbnail. Upsert its file again. Until then, only identical images are found as its duplicates.
         *     - "no_embedding": The image has no embedding in the field that is searched for duplicate candidates.
         *     - "unusable": The field cannot be computed from the stored data, or the thumbnail cannot be compared with a duplicate candidate.
         *     - "needs_content": The field requires the original file. Upsert it again.
         * @enum {string}
         */
        SkipReason: "unspecified" | "no_thumbnail" | "no_embedding" | "unusable" | "needs_content";
        /** @description An image that a job could not process. */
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
         * @description The phase of a slot move.
         *     - "waiting": The groups have not started yet.
         *     - "copying": Images are being copied. The old group serves the slots.
         *     - "switching": Writes to the slots are briefly delayed.
         *     - "clearing": The new group serves the slots. The old one removes its copy.
         * @enum {string}
         */
        SlotMovePhase: "unspecified" | "waiting" | "copying" | "switching" | "clearing";
        /** @description A stored query. */
        Subscription: {
            /**
             * Format: double
             * @description See CreateSubscriptionRequest.appearance_gap.
             */
            appearance_gap?: number;
            /** @description The part of the query image that is compared. Absent: all of it. */
            box?: components["schemas"]["BoundingBox"];
            /** Format: date-time */
            create_time?: string;
            /** @description The field that is searched. Empty if the subscription only has a filter. */
            field: string;
            /** @description The filter, as it was sent. Absent: all images. */
            filter?: components["schemas"]["Filter"];
            /** @description The ID of the query image, if the query is a stored image. */
            image_id: string;
            /**
             * Format: float
             * @description The relevance that corresponds to min_score. Absent if events have no relevance.
             */
            min_relevance?: number;
            /**
             * Format: float
             * @description Images with this score or a higher one match.
             */
            min_score: number;
            /** @description Follows the rules for collection names. Unique within its collection. */
            name: string;
            /** @description See CreateSubscriptionRequest.once_per_file. */
            once_per_file: boolean;
            /** @description CreateSubscriptionRequest.parse_dates was set, and the text has a date. */
            parse_dates: boolean;
            /** @description CreateSubscriptionRequest.parse_negations was set, and the text has a negation. */
            parse_negations: boolean;
            /** @description See CreateSubscriptionRequest.report_removals. */
            report_removals: boolean;
            /**
             * Format: double
             * @description Events are kept for this long, and deleted soon after.
             */
            retention?: number;
            /** @description The query text, if the query is text. */
            text: string;
        };
        /**
         * @description Whether the replicas of a group hold the same data.
         *     - "in_sync": All reachable replicas have the same applied index and the same digest.
         *     - "catching_up": The applied indexes differ, so the digests cannot be compared yet.
         *     - "diverged": The applied indexes are equal, but the digests differ: at least one replica is damaged.
         * @enum {string}
         */
        SyncState: "unspecified" | "in_sync" | "catching_up" | "diverged";
        /** @description Zero-shot classification: each image gets the tag whose embedding is most similar to its own. */
        TagSettings: {
            /**
             * @description A matrix of shape \[1 + names, input dimensions\]: a center that is subtracted from the image's embedding, then one
             *     embedding for each name. If AddField omits it, the server embeds the names with the model of the input field.
             */
            embeddings?: components["schemas"]["Weights"];
            /**
             * Format: float
             * @description An image gets no tag if its best score is lower than this: -1 to 1. If the server embeds the names, the default
             *     depends on the model. Otherwise it is 0.
             */
            min_score?: number;
            /**
             * @description The candidate tags: up to 256 distinct strings of at most 64 bytes.
             * @default []
             */
            names?: string[];
        };
        /** @description The BM25 score of one query term for one image. */
        TermScore: {
            /** @description The attribute with the best match; "id" for the image's ID. */
            attribute: string;
            /**
             * Format: uint64
             * @description The number of images in the collection that match the term.
             */
            document_frequency: number;
            /**
             * Format: float
             * @description The inverse document frequency.
             */
            idf: number;
            /**
             * Format: float
             * @description The term's BM25 score, before it is scaled to a share of Explanation.keywords.
             */
            score: number;
            /** @description The normalized word or phrase of the query. */
            term: string;
        };
        /** @description A line of text in an image. */
        TextLine: {
            box?: components["schemas"]["BoundingBox"];
            text: string;
        };
        /** @description The keyword matches in one attribute or field. */
        TextMatch: {
            /** @description Name of the attribute or field; "id" for the image's ID. */
            attribute: string;
            /** @description The weakest kind of match among the words. */
            kind: components["schemas"]["TextMatchKind"];
            /**
             * @description Up to 8 excerpts that contain a matching word, in their original spelling. An excerpt is delimited by spaces or
             *     slashes: the query "0417" gives "IMG_0417.jpg".
             */
            words: string[];
        };
        /**
         * @description How a word matches a query word, from strongest to weakest.
         *     - "exact": The words differ at most in case and accents. Quoted words must match exactly.
         *     - "variant": Another form of the query word: it has the same stem, is a synonym, or is written with other separators.
         *     - "prefix": The word begins with the query word.
         *     - "typo": One letter is missing, added or wrong, or two are swapped.
         * @enum {string}
         */
        TextMatchKind: "unspecified" | "exact" | "variant" | "prefix" | "typo";
        /** @description The strength is 1 if a timestamp attribute equals origin, and halves with each half_life before or after it. */
        TimeDecay: {
            /** @default  */
            attribute?: string;
            /**
             * Format: double
             * @description Must be positive.
             */
            half_life?: number;
            /**
             * Format: date-time
             * @description Default: the time at which the first page was requested.
             */
            origin?: string;
        };
        /** @description The size of a result set. */
        Total: {
            /**
             * @description The query has more hits than Query.max_total, or its facets would have to examine too many images that are merged
             *     or hidden. The count, the facets and the sorting then cover only the best hits.
             */
            capped: boolean;
            /** Format: uint32 */
            count: number;
        };
        /** @description A named set of images. */
        UndeleteCollectionResponse: {
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        UndrainNodeResponse: {
            node_id: string;
        };
        UpdateAttributesResponse: {
            /** @description In the order of the request. Each has the effect UPDATED, UNCHANGED or STALE, or an error. */
            results: components["schemas"]["WriteResult"][];
            session_token?: string;
        };
        /** @description A named set of images. */
        UpdateCollectionResponse: {
            /**
             * @description Optional type declarations for up to 64 attributes. A write converts each value to its declared type, or is
             *     rejected if that is impossible.
             */
            attribute_types?: {
                [key: string]: components["schemas"]["AttributeType"];
            };
            /** Format: date-time */
            create_time?: string;
            /**
             * @description The field that a search uses if it names none.
             * @default
             */
            default_field?: string;
            /**
             * @description A digest of all images, which changes whenever one is added, updated or deleted. Only returned by GetCollection,
             *     and empty while a shard group has no leader.
             * @default
             */
            digest?: string;
            /**
             * @description The field for client-supplied embeddings that come without a field name. It is always the collection's first VECTOR
             *     field, even if the default field changes, so that the embeddings of two models never mix. Empty if it was dropped.
             * @default
             */
            embedding_field?: string;
            /**
             * @description The name of a timestamp attribute that sets each image's expiry time (TTL). Expired images are no longer returned,
             *     and are deleted soon after. Images without the attribute do not expire. A write that sets it to any other type is
             *     rejected. At most 256 bytes. If empty, no image expires.
             * @default
             */
            expiry_attribute?: string;
            /**
             * @description The schema: 1 to 16 fields, ordered by creation time. At most 8 of them have embeddings.
             * @default []
             */
            fields?: components["schemas"]["Field"][];
            /**
             * Format: uint64
             * @description The number of images. Not returned by ListCollections.
             */
            image_count?: number;
            /**
             * @description A URL template for links to the original images: "<https://…/{id}",> where {id} is replaced by the image's ID.
             *     Optional.
             * @default
             */
            image_url?: string;
            /**
             * @description The type of the vector indexes. Default: AUTO.
             * @default unspecified
             */
            index?: components["schemas"]["IndexType"];
            /**
             * @description Stores the GPS coordinates from the image files: see Image.file_attributes.
             * @default false
             */
            keep_gps?: boolean;
            /**
             * @description The languages for stemming and stop words in keyword search: up to 4 ISO 639-1 codes, such as "en" and "de". The
             *     single entry "none" disables both. Default: English.
             */
            languages?: string[];
            /**
             * Format: uint64
             * @description The approximate memory usage of the indexes, IDs and attributes, without replication. Returned together with
             *     image_count.
             */
            memory_bytes?: number;
            /**
             * @description 1 to 64 characters from a-z, 0-9, '-' and '_', beginning with a letter or digit.
             * @default
             */
            name?: string;
            /**
             * @description The images belong to namespaces: the part of an ID before its first "/" names the image's owner. Images of
             *     different namespaces are never duplicates of each other. The first write with credentials that are bound to a
             *     namespace enables this setting. It cannot be disabled.
             * @default false
             */
            namespaced?: boolean;
            /**
             * @description Default: the shard nodes' setting.
             * @default unspecified
             */
            quantization?: components["schemas"]["Quantization"];
            /**
             * @description The measured recall of each field's index, by field name. Omits fields that have not been measured yet. Not
             *     returned by ListCollections.
             */
            recalls?: {
                [key: string]: number;
            };
            /** @description The latest restore into this collection, if there was one. */
            restore?: components["schemas"]["RestoreStatus"];
            /**
             * @description Sets of words or phrases that keyword search treats as equivalent. Each entry is a comma-separated set, such as
             *     "sofa, couch" or "tv, television set".
             */
            synonyms?: string[];
            /**
             * Format: double
             * @description The target for recall@10: 0.5 to 0.999. Each index compares its results with exact search, for stored embeddings
             *     and for Field.query_sample, and chooses the cheapest search parameters that reach the target. Default: 0.97.
             */
            target_recall?: number;
            /**
             * @description The tenant that is charged for the collection's resources. Empty if the collection was created without credentials,
             *     in which case only the cluster-wide limits apply.
             * @default
             */
            tenant?: string;
            /**
             * @description Additional attributes for keyword search: up to 16 names of at most 64 bytes. See Hit.matches. A suffix sets the
             *     attribute's weight, from 0 to 100: "title^3" or "description^0.5". The default is 1, and 0 excludes the attribute.
             *     An entry may also set the weight of an attribute that is searched by default. "id" refers to the image's ID.
             */
            text_attributes?: string[];
            /**
             * Format: uint64
             * @description The size of all thumbnails, without replication. Returned together with image_count.
             */
            thumbnail_bytes?: number;
            /**
             * Format: double
             * @description How long the external version of a deleted image is kept, from 1 second to 365 days. Until then, an older write
             *     cannot recreate the image: see NewImage.external_version. Absent: 7 days.
             */
            tombstone_retention?: number;
            /**
             * Format: uint64
             * @description A unique ID that is never reused, even after the collection is deleted.
             * @default 0
             */
            uid?: number;
            /** @description The vector space of the default field. */
            vector_space?: components["schemas"]["VectorSpace"];
            /**
             * @description The collection stores no thumbnails.
             * @default false
             */
            without_thumbnails?: boolean;
        };
        UpdateMatchingImagesResponse: {
            /**
             * Format: uint64
             * @description The Collection.uid that the request resolved to.
             */
            collection_uid: number;
            /**
             * @description Its done_count is the number of updated images. Its skipped_count is the number of images whose attributes would
             *     have exceeded a limit. Poll GetJob until it is done.
             */
            job?: components["schemas"]["Job"];
            /** @description For each field in the filter, the number of images that lacked it when the request arrived. The job may miss them. */
            missing_counts?: {
                [key: string]: number;
            };
            /** @description See ListImagesResponse.unknown_attributes. */
            unknown_attributes?: string[];
        };
        UploadModelFileResponse: {
            /**
             * Format: uint64
             * @description The offset of the next chunk. It equals the file's size once the file is complete and its digest is verified. It
             *     may decrease after a failure.
             */
            received_bytes: number;
        };
        /** @description The result for one image. */
        UpsertImageResponse: {
            /** @description With check_against: the result of the check. Absent if there is an error, or if the effect is STALE. */
            check?: components["schemas"]["CheckResult"];
            /**
             * @description The fields whose values this write removed, and which will not be recomputed. For example, upserting a different
             *     file removes client-supplied embeddings, and drop_content removes omma.thumbnail.
             */
            dropped_fields?: string[];
            /** @description With find_duplicates: see SearchDuplicatesResponse.duplicates. Duplicates among concurrent upserts are not detected. */
            duplicates?: components["schemas"]["Duplicate"][];
            /** @description With find_duplicates: see SearchDuplicatesResponse.incomplete. */
            duplicates_incomplete?: boolean;
            effect?: components["schemas"]["WriteEffect"];
            /** @description Absent or code 0 if the image is stored. */
            error?: components["schemas"]["Failure"];
            id: string;
            session_token?: string;
            /** @description For an upsert: what could not be rendered or read in full, and why. The image is stored nonetheless. */
            warnings?: string[];
        };
        UpsertImagesResponse: {
            /** @description In the order of the request. */
            results: components["schemas"]["WriteResult"][];
            session_token?: string;
        };
        /** @description The strength grows with a numeric attribute, from 0 at min to 1 at max. */
        ValueBoost: {
            /** @default  */
            attribute?: string;
            /**
             * @description Grows with ln(1 + value - min) instead of linearly, which suits counts such as sales or views.
             * @default false
             */
            logarithmic?: boolean;
            /**
             * Format: double
             * @description Must be greater than min.
             * @default 0
             */
            max?: number;
            /**
             * Format: double
             * @description Default: 0.
             * @default 0
             */
            min?: number;
        };
        ValueCount: {
            /** Format: uint64 */
            image_count: number;
            value?: components["schemas"]["AttributeValue"];
        };
        /** @description The strength is 1 if a numeric attribute equals origin, and halves with each half_distance above or below it. */
        ValueDecay: {
            /** @default  */
            attribute?: string;
            /**
             * Format: double
             * @description Must be positive.
             * @default 0
             */
            half_distance?: number;
            /**
             * Format: double
             * @default 0
             */
            origin?: number;
        };
        /** @description A model with its preprocessing and dimension. Only embeddings in the same vector space are comparable. */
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
         * @description Omma's recommendation for an image file.
         *     - "keep": The image is the best copy, or is not a duplicate, or a user has decided to keep it.
         *     - "redundant": The preferred copy has the same bytes or the same pixels as this file, and all of its metadata.
         *     - "review": The image is a duplicate, but deleting it might lose something. A user should review it.
         * @enum {string}
         */
        Verdict: "unspecified" | "keep" | "redundant" | "review";
        /** @description A field to search, with its weight in the ranking. */
        WeightedField: {
            name: string;
            /**
             * Format: float
             * @description The weight: 0.001 to 100, default 1.
             */
            weight?: number;
        };
        /** @description One target of a multi-target query. Set exactly one of `image`, `embedding`, `image_id` and `text`. */
        WeightedTarget: {
            box?: components["schemas"]["Box"];
            embedding?: number[];
            image?: string;
            image_id?: string;
            text?: string;
            /**
             * Format: float
             * @description The weight: -100 to 100 but not 0, default 1. A negative weight ranks similar images lower.
             */
            weight?: number;
        };
        /** @description The numeric parameters of a field. They are stored outside the schema, which identifies them by digest. */
        Weights: {
            /** @description Packed little-endian 32-bit floats, in row-major order. Empty in all responses except that of GetFieldWeights. */
            data?: string;
            /**
             * @description Output only. The BLAKE3-256 digest of the data.
             * @default
             */
            digest?: string;
            /**
             * Format: uint64
             * @description Output only. The size of the data.
             * @default 0
             */
            size_bytes?: number;
        };
        /**
         * @description The effect of an upsert or an update.
         *     - "created": There was no image with this ID.
         *     - "updated": The image with this ID was replaced, or updated.
         *     - "unchanged": The same content and attributes were already stored. The external version still advances.
         *     - "stale": The write was ignored, because the ID already has the same or a greater external version.
         * @enum {string}
         */
        WriteEffect: "unspecified" | "created" | "updated" | "unchanged" | "stale";
        /** @description The result for one image. */
        WriteResult: {
            /** @description With check_against: the result of the check. Absent if there is an error, or if the effect is STALE. */
            check?: components["schemas"]["CheckResult"];
            /**
             * @description The fields whose values this write removed, and which will not be recomputed. For example, upserting a different
             *     file removes client-supplied embeddings, and drop_content removes omma.thumbnail.
             */
            dropped_fields?: string[];
            /** @description With find_duplicates: see SearchDuplicatesResponse.duplicates. Duplicates among concurrent upserts are not detected. */
            duplicates?: components["schemas"]["Duplicate"][];
            /** @description With find_duplicates: see SearchDuplicatesResponse.incomplete. */
            duplicates_incomplete?: boolean;
            effect?: components["schemas"]["WriteEffect"];
            /** @description Absent or code 0 if the image is stored. */
            error?: components["schemas"]["Failure"];
            id: string;
            /** @description For an upsert: what could not be rendered or read in full, and why. The image is stored nonetheless. */
            warnings?: string[];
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListAliasesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetAliasResponse"];
                };
            };
            /** @description Error. */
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
                     * @description The name of the collection, not an alias.
                     * @default
                     */
                    collection?: string;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SetAliasResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteAliasResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ClusterStatus"];
                };
            };
            /** @description Error. */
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
    EraseDeletedData: {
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["EraseDeletedDataResponse"];
                };
            };
            /** @description Error. */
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
    GetErasure: {
        parameters: {
            query?: never;
            header?: never;
            path: {
                erasure_id: number;
            };
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetErasureResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SetGroupCountResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListMovesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PauseMovesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ResumeMovesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RemoveNodeResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DrainNodeResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UndrainNodeResponse"];
                };
            };
            /** @description Error. */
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
    RecoverCluster: {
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
                     * @description Confirms that these nodes are permanently lost. It must include every unreachable node, and no surviving one.
                     * @default []
                     */
                    lost_node_ids?: number[];
                    /**
                     * @description Allows shard groups without a surviving replica to be recreated empty. All of their images are lost.
                     * @default false
                     */
                    recreate_lost_groups?: boolean;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RecoverClusterResponse"];
                };
            };
            /** @description Error. */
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
    SetReplicationFactor: {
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
                     * @description At least 1. Read replicas do not count.
                     * @default 0
                     */
                    replication_factor?: number;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SetReplicationFactorResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListCollectionsResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetCollectionResponse"];
                };
            };
            /** @description Error. */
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
                     * @description See Collection.attribute_types.
                     * @default {}
                     */
                    attribute_types?: {
                        [key: string]: components["schemas"]["AttributeType"];
                    };
                    /**
                     * @description See Collection.expiry_attribute.
                     * @default
                     */
                    expiry_attribute?: string;
                    /**
                     * @description See Collection.fields. The first VECTOR field is the default. If there is none and vector_space is absent, the
                     *     collection gets a field for the cluster's default model.
                     * @default []
                     */
                    fields?: components["schemas"]["Field"][];
                    /**
                     * @description See Collection.image_url. At most 1024 bytes, beginning with http:// or <https://.>
                     * @default
                     */
                    image_url?: string;
                    /**
                     * @description See Collection.index. Cannot be changed later.
                     * @default unspecified
                     */
                    index?: components["schemas"]["IndexType"];
                    /**
                     * @description See Collection.keep_gps.
                     * @default false
                     */
                    keep_gps?: boolean;
                    /**
                     * @description See Collection.languages.
                     * @default []
                     */
                    languages?: string[];
                    /**
                     * @description See Collection.namespaced.
                     * @default false
                     */
                    namespaced?: boolean;
                    /**
                     * @description Cannot be changed later.
                     * @default unspecified
                     */
                    quantization?: components["schemas"]["Quantization"];
                    /**
                     * @description See Collection.synonyms.
                     * @default []
                     */
                    synonyms?: string[];
                    /**
                     * Format: double
                     * @description See Collection.target_recall.
                     */
                    target_recall?: number;
                    /**
                     * @description See Collection.tenant. Follows the rules for collection names. Only an admin of all collections may set it. The
                     *     default is the tenant of the caller's credentials. If they have no tenant, it is the name of the first collection
                     *     that they grant access to. If they list no collections either, it is the new collection's name.
                     * @default
                     */
                    tenant?: string;
                    /**
                     * @description See Collection.text_attributes.
                     * @default []
                     */
                    text_attributes?: string[];
                    /**
                     * Format: double
                     * @description See Collection.tombstone_retention.
                     */
                    tombstone_retention?: number;
                    /** @description Shorthand for one entry in fields with this vector space. */
                    vector_space?: components["schemas"]["VectorSpace"];
                    /**
                     * @description Stores no thumbnails. By default, each image has a thumbnail of about 14 KB.
                     * @default false
                     */
                    without_thumbnails?: boolean;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CreateCollectionResponse"];
                };
            };
            /** @description Error. */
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
            query?: {
                purge?: boolean;
            };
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteCollectionResponse"];
                };
            };
            /** @description Error. */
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
                     * @description Replaces Collection.attribute_types. Stored values are not converted. The coordinator that handles this request
                     *     applies the new types immediately, and the others within about a second. Empty: unchanged.
                     * @default {}
                     */
                    attribute_types?: {
                        [key: string]: components["schemas"]["AttributeType"];
                    };
                    /**
                     * @description Clears Collection.attribute_types before attribute_types is applied.
                     * @default false
                     */
                    clear_attribute_types?: boolean;
                    /**
                     * @description Clears Collection.synonyms before synonyms is applied.
                     * @default false
                     */
                    clear_synonyms?: boolean;
                    /**
                     * @description Clears Collection.text_attributes before text_attributes is applied.
                     * @default false
                     */
                    clear_text_attributes?: boolean;
                    /** @description See Collection.default_field. If the field is still backfilling, searches miss some images. Absent: unchanged. */
                    default_field?: string;
                    /**
                     * @description See Collection.expiry_attribute. Empty: images no longer expire. Absent: unchanged. Rejected if a stored image
                     *     has a value in this attribute that is not a timestamp.
                     */
                    expiry_attribute?: string;
                    /** @description See CreateCollectionRequest.image_url. Absent: unchanged. */
                    image_url?: string;
                    /**
                     * @description Permanently enables Collection.keep_gps. Existing images get their coordinates when they are upserted with
                     *     NewImage.reencode.
                     * @default false
                     */
                    keep_gps?: boolean;
                    /**
                     * @description Replaces Collection.languages, with immediate effect on all images. Empty: unchanged.
                     * @default []
                     */
                    languages?: string[];
                    /**
                     * @description Permanently enables Collection.namespaced. If the collection has groups of duplicates, a job forms them again.
                     * @default false
                     */
                    namespaced?: boolean;
                    /**
                     * @description Replaces Collection.synonyms, with immediate effect on all images. Empty: unchanged.
                     * @default []
                     */
                    synonyms?: string[];
                    /**
                     * Format: double
                     * @description See Collection.target_recall. Recalibration takes a few seconds per million images. Absent: unchanged.
                     */
                    target_recall?: number;
                    /** @description Transfers the collection to another tenant. Only an admin of all collections may do this. Absent: unchanged. */
                    tenant?: string;
                    /**
                     * @description Replaces Collection.text_attributes, with immediate effect on all images. Empty: unchanged.
                     * @default []
                     */
                    text_attributes?: string[];
                    /**
                     * Format: double
                     * @description See Collection.tombstone_retention. It also applies to existing tombstones. Absent: unchanged.
                     */
                    tombstone_retention?: number;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpdateCollectionResponse"];
                };
            };
            /** @description Error. */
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
    ListActivities: {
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CollectionActivities"];
                };
            };
            /** @description Error. */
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
                     * @description The shard groups to back up. Default: all.
                     * @default []
                     */
                    group_ids?: number[];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BeginBackupResponse"];
                };
            };
            /** @description Error. */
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
                    /** @default  */
                    backup_token?: string;
                    /**
                     * @description Returns the digests and keys of the page's images instead of the images.
                     * @default false
                     */
                    digests_only?: boolean;
                    /**
                     * @description Returns the images with these keys instead of a page, in the same order. If they do not fit into one response, only
                     *     the first ones are returned. At most 1,000. Cannot be combined with page_token or digests_only.
                     * @default []
                     */
                    keys?: number[];
                    /**
                     * @description The next_page_token of the previous page. The latest page can be read again, but not earlier ones.
                     * @default
                     */
                    page_token?: string;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ReadBackupResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CompareCollectionsResponse"];
                };
            };
            /** @description Error. */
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
                include_schema?: boolean;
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CountImagesResponse"];
                };
            };
            /** @description Error. */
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
                     * @description Also lists the attributes that the matching images have: see CountImagesResponse.schema.
                     * @default false
                     */
                    include_schema?: boolean;
                    /**
                     * Format: uint32
                     * @description The maximum number of values per attribute, most frequent first: 1 to 1000; 0 means 100.
                     * @default 0
                     */
                    max_values?: number;
                    /**
                     * @description Truncates timestamps to the day, month or year in UTC, which gives a date histogram. Default: no truncation.
                     * @default unspecified
                     */
                    period?: components["schemas"]["Period"];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CountImagesResponse"];
                };
            };
            /** @description Error. */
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
                     * @description The images' files have disappeared, and may return. For 30 days, BatchGetImages with include_absent returns each
                     *     image's attributes, rename token and etag. To bring the image back, upsert its file with these three values.
                     * @default false
                     */
                    as_missing?: boolean;
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                    /**
                     * @description Optional versions of the deletions, by ID: see NewImage.external_version. A deletion with a version leaves a
                     *     tombstone even if the image does not exist, so that an older upsert that arrives later is stale.
                     * @default {}
                     */
                    external_versions?: {
                        [key: string]: number;
                    };
                    /**
                     * @description 1 to 1000. An ID that is repeated counts once.
                     * @default []
                     */
                    ids?: string[];
                    /**
                     * @description Optional expected values of Image.etag, by ID. An image with a different etag is neither deleted nor counted.
                     * @default {}
                     */
                    if_match?: {
                        [key: string]: string;
                    };
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteImagesResponse"];
                };
            };
            /** @description Error. */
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
                     * @description Allows the filter to negate a condition on an attribute that no image has. By default this is an error, because
                     *     "color != 'red'" would match every image if the attribute's name were misspelled.
                     * @default false
                     */
                    allow_unknown_attributes?: boolean;
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                    /** @description Required. An image is kept if it changes during the job and no longer matches. */
                    filter?: components["schemas"]["Filter"];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteMatchingImagesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListDuplicatesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["FindDuplicatesResponse"];
                };
            };
            /** @description Error. */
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
                     * @description The images to exclude from searches. They are still listed and counted. They must belong to groups, and each group
                     *     must retain a visible image as the kept copy. A search only hides an image if it can find the kept copy, so a
                     *     filter that excludes the kept copy reveals the hidden image.
                     * @default []
                     */
                    hide?: string[];
                    /**
                     * @description The images to keep, overriding Omma's verdict. They must belong to groups.
                     * @default []
                     */
                    keep?: string[];
                    /**
                     * @description Sets of images that must never be grouped together again. Each image is unhidden, and immediately leaves its group,
                     *     unless it is the group's representative.
                     */
                    not_duplicates?: components["schemas"]["ImageIds"][];
                    /**
                     * @description Clears all decisions about these images. Images that had left a group rejoin it during the next job.
                     * @default []
                     */
                    reset?: string[];
                    /**
                     * @description Clears only the decisions to keep or hide these images.
                     * @default []
                     */
                    unhide?: string[];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DecideDuplicatesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SearchDuplicatesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SearchDuplicatesResponse"];
                };
            };
            /** @description Error. */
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
                     * @description The field whose vector space to use. The default is chosen as for Query.fields.
                     * @default
                     */
                    field?: string;
                    /** @description 1 to 64. */
                    inputs?: components["schemas"]["EmbedInput"][];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["EmbedResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["AddFieldResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DropFieldResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetFieldWeightsResponse"];
                };
            };
            /** @description Error. */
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
                    /**
                     * @description Also returns what is remembered of missing and expired images: see Image.absence. The response is meant for
                     *     writing images back, so it already shows the effect of unfinished updates and deletes by filter.
                     * @default false
                     */
                    include_absent?: boolean;
                    /** @default false */
                    include_embeddings?: boolean;
                    /** @default false */
                    include_rename_token?: boolean;
                    /** @default false */
                    include_thumbnail?: boolean;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BatchGetImagesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListImagesResponse"];
                };
            };
            /** @description Error. */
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
                    content?: string[];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpsertImagesResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetImageResponse"];
                };
            };
            /** @description Error. */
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
            query?: {
                external_version?: number;
            };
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
                    content?: string;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpsertImageResponse"];
                };
            };
            /** @description Error. */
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
            query?: {
                external_version?: number;
            };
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteImagesResponse"];
                };
            };
            /** @description Error. */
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
            query?: {
                external_version?: number;
            };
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpsertImageResponse"];
                };
            };
            /** @description Error. */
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
    DownloadOriginal: {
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/octet-stream": string;
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "image/jpeg": string;
                };
            };
            /** @description Error. */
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
    PlayVideo: {
        parameters: {
            query?: {
                consistency?: components["schemas"]["Consistency"];
                ticket?: string;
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "video/*": string;
                };
            };
            /** @description Error. */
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
    GetPlaybackTicket: {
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PlaybackTicket"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "image/jpeg": string;
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/x-ndjson": components["schemas"]["IngestResult"];
                };
            };
            /** @description Error. */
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
                     * @description Declares that the labels cover every class that the collection will ever contain. A projection is then accepted
                     *     even if it performs worse on unseen classes.
                     * @default false
                     */
                    all_classes?: boolean;
                    /**
                     * @description Evaluates the methods without adding a field.
                     * @default false
                     */
                    dry_run?: boolean;
                    /**
                     * @description An attribute whose values identify related images, such as a patient: strings, integers or booleans. Related images
                     *     are held out together, and the evaluation does not count them as each other's hits.
                     * @default
                     */
                    hold_out_attribute?: string;
                    /**
                     * @description The field to learn from. Default: the collection's default field. If the default field is itself a projection, its
                     *     input field is used instead.
                     * @default
                     */
                    input?: string;
                    /**
                     * @description Treats duplicates as independent images, which inflates the evaluation. By default, identical images are related
                     *     (see hold_out_attribute), and so are the members of a group that FindDuplicates has found.
                     * @default false
                     */
                    keep_duplicates?: boolean;
                    /**
                     * @description The attribute that holds the labels, as strings, integers or booleans.
                     * @default
                     */
                    label_attribute?: string;
                    /**
                     * @description Labels by image ID: up to 50,000 of at most 256 bytes. Set either this or label_attribute.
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LearnProjectionResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListImagesResponse"];
                };
            };
            /** @description Error. */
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
                     * @description The IDs of negative examples. Each is subtracted from the interest that is most similar to it.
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
                     * @description The IDs of positive examples: at least one, and up to 1000 together with dislikes. Examples are excluded from the
                     *     hits.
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RecommendResponse"];
                };
            };
            /** @description Error. */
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
                    /**
                     * @description Any text of up to 128 bytes that identifies the backup. If set, the collection must be new or empty, and is marked
                     *     as being restored until FinishRestore: see Collection.restore. Has no effect if it already has this mark.
                     * @default
                     */
                    backup_id?: string;
                    /**
                     * @description The metadata from BeginBackup. Fields that are computed with a weight matrix must include that matrix (see
                     *     GetFieldWeights). All models that the fields use must be loaded in the cluster.
                     */
                    metadata?: components["schemas"]["BackupMetadata"];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RestoreCollectionResponse"];
                };
            };
            /** @description Error. */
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
    FinishRestore: {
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
                     * @description See RestoreCollectionRequest.backup_id. Fails with NOT_RESTORING if the latest restore used another backup.
                     * @default
                     */
                    backup_id?: string;
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["FinishRestoreResponse"];
                };
            };
            /** @description Error. */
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
                     * @description See RestoreCollectionRequest.backup_id. Fails with NOT_RESTORING unless that restore is unfinished. If empty, the
                     *     collection must have no unfinished restore, and IDs that have a tombstone are skipped, too.
                     * @default
                     */
                    backup_id?: string;
                    /**
                     * Format: uint64
                     * @description See IngestImagesRequest.collection_uid.
                     * @default 0
                     */
                    collection_uid?: number;
                    /**
                     * @description 1 to 256 images with distinct IDs.
                     * @default []
                     */
                    images?: components["schemas"]["BackupImage"][];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["RestoreImagesResponse"];
                };
            };
            /** @description Error. */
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
                as_subscription?: boolean;
                attribute_names?: string[];
                boost?: string[];
                box?: string;
                collapse_duplicates?: boolean;
                consistency?: components["schemas"]["Consistency"];
                diversity?: number;
                explain?: boolean;
                facet?: string[];
                field?: string[];
                filter?: string;
                group_by?: string;
                group_size?: number;
                image_id?: string;
                include_attributes?: boolean;
                include_hidden?: boolean;
                include_thumbnail?: boolean;
                include_total?: boolean;
                k?: number;
                keywords?: string;
                max_objects?: number;
                max_total?: number;
                min_object_score?: number;
                min_relevance?: number;
                min_score?: number;
                moments?: boolean;
                object_field?: string;
                object_labels?: string[];
                objects?: boolean;
                order_by?: string;
                page_token?: string;
                parse_dates?: boolean;
                parse_negations?: boolean;
                require_all_words?: boolean;
                text?: string;
                text_attributes?: string[];
                text_weight?: number;
                treat_as_unseen?: boolean;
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SearchResponse"];
                };
            };
            /** @description Error. */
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
                as_subscription?: boolean;
                attribute_names?: string[];
                boost?: string[];
                box?: string;
                collapse_duplicates?: boolean;
                consistency?: components["schemas"]["Consistency"];
                diversity?: number;
                explain?: boolean;
                facet?: string[];
                field?: string[];
                filter?: string;
                group_by?: string;
                group_size?: number;
                image_id?: string;
                include_attributes?: boolean;
                include_hidden?: boolean;
                include_thumbnail?: boolean;
                include_total?: boolean;
                k?: number;
                keywords?: string;
                max_objects?: number;
                max_total?: number;
                min_object_score?: number;
                min_relevance?: number;
                min_score?: number;
                moments?: boolean;
                object_field?: string;
                object_labels?: string[];
                objects?: boolean;
                order_by?: string;
                page_token?: string;
                parse_dates?: boolean;
                parse_negations?: boolean;
                require_all_words?: boolean;
                text?: string;
                text_attributes?: string[];
                text_weight?: number;
                treat_as_unseen?: boolean;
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["SearchResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["BatchSearchResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListSubscriptionsResponse"];
                };
            };
            /** @description Error. */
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
                    /**
                     * Format: double
                     * @description If set, readers get one event for each appearance in a video or camera stream, instead of one for each matching
                     *     frame. Two matching frames belong to the same appearance if they are consecutive, or at most this far apart in the
                     *     video. A frame is an image with the attributes `video` and `second`, and consecutive frames have consecutive values
                     *     of `page`. If the filter asks for a detector's label, an additional object with that label is a new appearance.
                     *     Other images are not affected. 0 seconds to 1 day.
                     */
                    appearance_gap?: number;
                    /** @description See Query.box. */
                    box?: components["schemas"]["BoundingBox"];
                    embedding?: number[];
                    /**
                     * @description The field to search. Its values must be computed during the write, not later by a job (see Field.background).
                     *     The default is the same as for a search.
                     * @default
                     */
                    field?: string;
                    /** @description Up to 4 KiB. */
                    filter?: components["schemas"]["Filter"];
                    /**
                     * @description The query: set one of image, text, image_id and embedding, or none to match by filter only. See Query. Color words
                     *     in the text become a filter.
                     * @default
                     */
                    image?: string;
                    /** @default  */
                    image_id?: string;
                    /** Format: float */
                    min_relevance?: number;
                    /**
                     * Format: float
                     * @description See Query.min_score and Query.min_relevance. If neither is set, min_relevance is 0.5. With min_score, a text is
                     *     compared only with what images show, and keywords do not count.
                     */
                    min_score?: number;
                    /**
                     * @description Reports each matching file once, instead of each write:
                     *
                     *     - A video or document produces one event, for the first matching frame or page that is stored.
                     *     - A file that already matched produces no event if it is updated, or renamed with NewImage.rename_token.
                     *     - An event follows its file through renames: see Event.image_id.
                     *
                     *     The frames of a live camera are not affected: see appearance_gap. Not allowed with report_removals.
                     * @default false
                     */
                    once_per_file?: boolean;
                    /**
                     * @description See Query.parse_dates.
                     * @default false
                     */
                    parse_dates?: boolean;
                    /**
                     * @description See Query.parse_negations. The text must also say what the images do show.
                     * @default false
                     */
                    parse_negations?: boolean;
                    /**
                     * @description Makes the subscription a change feed, from which a cache or an audit can follow the set of matching images:
                     *
                     *     - Each matching image that is deleted, expires or stops matching produces one event, even if it is older than the
                     *        subscription. See EventKind.
                     *     - An image also produces a MATCHED event if it is restored, if it begins to match because a job has computed one of
                     *        its fields, or if it is written with an expiry time that has passed.
                     *     - The events of one image ID arrive in the order of its changes, also across failover and resharding.
                     *
                     *     The query and the filter may then both be omitted, which matches all images. Not allowed with appearance_gap. An
                     *     event keeps the ID of a deleted image until `retention` ends, even after an erasure.
                     * @default false
                     */
                    report_removals?: boolean;
                    /**
                     * Format: double
                     * @description 1 second to 90 days. Default: 7 days.
                     */
                    retention?: number;
                    /** @default  */
                    text?: string;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CreateSubscriptionResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteSubscriptionResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListEventsResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "text/event-stream": components["schemas"]["Event"];
                };
            };
            /** @description Error. */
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
                    /** @description 1 to 1000 updates. Their conditions may have 256 KiB in total. IDs may repeat: see UpsertImagesRequest.images. */
                    updates?: components["schemas"]["AttributeUpdate"][];
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpdateAttributesResponse"];
                };
            };
            /** @description Error. */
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
                    /** @description Required, unless all_images is set. Writes after the job was accepted do not change which images it selects. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UpdateMatchingImagesResponse"];
                };
            };
            /** @description Error. */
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
    ListDeletedCollections: {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        requestBody?: never;
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListDeletedCollectionsResponse"];
                };
            };
            /** @description Error. */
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
    PurgeCollection: {
        parameters: {
            query?: {
                uid?: number;
            };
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PurgeCollectionResponse"];
                };
            };
            /** @description Error. */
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
    UndeleteCollection: {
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
                     * @description The name of the recovered collection. Default: its old name. The caller needs access to both names.
                     * @default
                     */
                    new_name?: string;
                    /**
                     * Format: uint64
                     * @description See DeletedCollection.uid. Required only if several deleted collections have this name.
                     * @default 0
                     */
                    uid?: number;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UndeleteCollectionResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListJobsResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["GetJobResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["CancelJobResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["PauseJobResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ResumeJobResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListSkippedImagesResponse"];
                };
            };
            /** @description Error. */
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
                     * @description The position of the chunk in the file. The chunk is ignored unless this equals the latest received_bytes.
                     * @default 0
                     */
                    offset?: number;
                    /**
                     * Format: uint64
                     * @description The size of the whole file.
                     * @default 0
                     */
                    size_bytes?: number;
                };
            };
        };
        responses: {
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["UploadModelFileResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["ListModelsResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["LoadModelResponse"];
                };
            };
            /** @description Error. */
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
            /** @description Success. */
            200: {
                headers: {
                    [name: string]: unknown;
                };
                content: {
                    "application/json": components["schemas"]["DeleteModelResponse"];
                };
            };
            /** @description Error. */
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
